package import CoveyAPI

/// What the chain reads from the first message of a call.
package protocol CallScope {
    /// The tenant's name; nil where the method belongs to the host, empty is the caller's own.
    var scopeTenant: String? { get }
    /// The caller's request id; nil where the method changes nothing.
    var scopeRequestID: String? { get }
}

extension CallScope {
    package var scopeRequestID: String? { nil }
}

/// `scripts/generate-api` writes the conformances of these two, by the names of the fields.
protocol TenantMessage: CallScope {
    var tenant: String { get }
}

extension TenantMessage {
    package var scopeTenant: String? { tenant }
}

protocol MutationMessage: TenantMessage {
    var requestID: String { get }
}

extension MutationMessage {
    package var scopeRequestID: String? { requestID }
}

extension Covey_V1_UnpackRequest: CallScope {
    package var scopeTenant: String? { start.tenant }
}

extension Covey_V1_DialRequest: CallScope {
    package var scopeTenant: String? { start.tenant }
}

extension Covey_V1_ExecRequest: CallScope {
    package var scopeTenant: String? { start.tenant }
    package var scopeRequestID: String? { start.requestID }
}

extension Covey_V1_ConsoleRequest: CallScope {
    package var scopeTenant: String? { start.tenant }
}

extension Covey_V1_AttachRequest: CallScope {
    package var scopeTenant: String? { start.tenant }
}

extension Covey_V1_OpenShellRequest: CallScope {
    package var scopeTenant: String? { start.tenant }
}

extension Covey_V1_ImportKernelRequest: CallScope {
    package var scopeTenant: String? { header.tenant }
    package var scopeRequestID: String? { header.requestID }
}

extension Covey_V1_PurgeLeakRequest: CallScope {
    package var scopeTenant: String? { nil }
    package var scopeRequestID: String? { requestID }
}

extension Covey_V1_RecoverLeakRequest: CallScope {
    package var scopeTenant: String? { nil }
    package var scopeRequestID: String? { nil }
}

extension Covey_V1_SetLogLevelRequest: CallScope {
    package var scopeTenant: String? { nil }
    package var scopeRequestID: String? { requestID }
}

extension Covey_V1_RegisterImageRequest: CallScope {
    package var scopeTenant: String? { header.tenant }
    package var scopeRequestID: String? { header.requestID }
}

extension Covey_V1_ImportSnapshotRequest: CallScope {
    package var scopeTenant: String? { header.tenant }
    package var scopeRequestID: String? { header.requestID }
}

extension Covey_V1_ImportVolumeRequest: CallScope {
    package var scopeTenant: String? { header.tenant }
    package var scopeRequestID: String? { header.requestID }
}

extension Covey_V1_WriteFileRequest: CallScope {
    package var scopeTenant: String? { start.tenant }
}
