internal import CoveyAPI

/// A request that names what it acts on. The audit log gets nothing else of its arguments.
///
/// `scripts/generate-api` writes the conformance of each request that has a field `name`.
protocol NamedMessage {
    var name: String { get }
}

/// A request whose name is that of a tenant.
protocol TenantChange: NamedMessage {}

extension Covey_V1_CreateTenantRequest: TenantChange {}
extension Covey_V1_DeleteTenantRequest: TenantChange {}
extension Covey_V1_SetQuotaRequest: TenantChange {}
extension Covey_V1_SetReachRequest: TenantChange {}

extension Covey_V1_AttachRequest: NamedMessage { var name: String { start.name } }
extension Covey_V1_CancelOperationRequest: NamedMessage { var name: String { id } }
extension Covey_V1_CheckLoginRequest: NamedMessage { var name: String { registry } }
extension Covey_V1_ConsoleRequest: NamedMessage { var name: String { start.name } }
extension Covey_V1_DeleteJoinTokenRequest: NamedMessage { var name: String { id } }
extension Covey_V1_DialRequest: NamedMessage { var name: String { start.name } }
extension Covey_V1_ExecRequest: NamedMessage { var name: String { start.name } }
extension Covey_V1_ImportKernelRequest: NamedMessage { var name: String { header.name } }
extension Covey_V1_ImportSnapshotRequest: NamedMessage { var name: String { header.name } }
extension Covey_V1_ImportVolumeRequest: NamedMessage { var name: String { header.name } }
extension Covey_V1_OpenShellRequest: NamedMessage { var name: String { start.name } }
extension Covey_V1_PurgeLeakRequest: NamedMessage { var name: String { id } }
extension Covey_V1_RecoverLeakRequest: NamedMessage { var name: String { id } }
extension Covey_V1_RegisterImageRequest: NamedMessage { var name: String { header.name } }
extension Covey_V1_RoleGrantRequest: NamedMessage { var name: String { "\(role) \(subject)" } }
extension Covey_V1_ScheduleSnapshotsRequest: NamedMessage { var name: String { machine } }
extension Covey_V1_SubmitTaskRequest: NamedMessage { var name: String { vm.name } }
extension Covey_V1_UnpackRequest: NamedMessage { var name: String { start.name } }
extension Covey_V1_WriteFileRequest: NamedMessage { var name: String { start.name } }
