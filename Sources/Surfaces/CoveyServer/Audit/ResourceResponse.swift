internal import CoveyAPI
internal import GRPCCore

/// A response with the resource that its call created or changed.
protocol ResourceResponse {
    var resourceName: (name: String, id: String) { get }
}

private protocol MetadataResponse: ResourceResponse {
    var metadata: Covey_V1_Metadata { get }
}

extension MetadataResponse {
    var resourceName: (name: String, id: String) { (metadata.name, metadata.id) }
}

extension Covey_V1_Task: MetadataResponse {}
extension Covey_V1_Pool: MetadataResponse {}
extension Covey_V1_Secret: MetadataResponse {}
extension Covey_V1_ReplicatedService: MetadataResponse {}
extension Covey_V1_Network: MetadataResponse {}
extension Covey_V1_VirtualMachineMutation: MetadataResponse {
    fileprivate var metadata: Covey_V1_Metadata { virtualMachine.metadata }
}
extension Covey_V1_ImageMutation: MetadataResponse { fileprivate var metadata: Covey_V1_Metadata { image.metadata } }
extension Covey_V1_KernelMutation: MetadataResponse { fileprivate var metadata: Covey_V1_Metadata { kernel.metadata } }
extension Covey_V1_VolumeMutation: MetadataResponse { fileprivate var metadata: Covey_V1_Metadata { volume.metadata } }
extension Covey_V1_SnapshotMutation: MetadataResponse {
    fileprivate var metadata: Covey_V1_Metadata { snapshot.metadata }
}
extension Covey_V1_ImportSnapshotResponse: MetadataResponse {
    fileprivate var metadata: Covey_V1_Metadata { snapshot.metadata }
}

extension Covey_V1_APIToken: ResourceResponse { var resourceName: (name: String, id: String) { (name, id) } }

extension Covey_V1_CreateTokenResponse: ResourceResponse {
    var resourceName: (name: String, id: String) { token.resourceName }
}

/// Passes responses on, and tells the audit log which resource they name.
struct AuditedWriter<Element: Sendable>: RPCWriterProtocol {
    let base: RPCWriter<Element>
    let call: AuditedCall

    func write(_ element: Element) async throws {
        if let (name, id) = (element as? any ResourceResponse)?.resourceName { call.note(result: name, id: id) }
        if case .exited? = (element as? Covey_V1_ExecResponse)?.response { call.noteComplete() }
        try await base.write(element)
    }

    func write(contentsOf elements: some Sequence<Element>) async throws {
        for element in elements { try await write(element) }
    }
}
