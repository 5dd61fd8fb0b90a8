internal import CoveyAPI
internal import SwiftProtobuf

/// What asks for something of one machine.
protocol MachineMessage: SwiftProtobuf.Message {
    var tenant: String { get set }
    var requestID: String { get set }
    var name: String { get set }
}

extension MachineMessage {
    /// A message about a machine of a client's tenant.
    init(_ client: CoveyClient, _ name: String, _ requestID: String) {
        self.init()
        tenant = client.tenant
        self.requestID = requestID
        self.name = name
    }
}

extension Covey_V1_StartVirtualMachineRequest: MachineMessage {}
extension Covey_V1_StopVirtualMachineRequest: MachineMessage {}
extension Covey_V1_KillVirtualMachineRequest: MachineMessage {}
extension Covey_V1_RestartVirtualMachineRequest: MachineMessage {}
extension Covey_V1_PauseVirtualMachineRequest: MachineMessage {}
extension Covey_V1_ResumeVirtualMachineRequest: MachineMessage {}
extension Covey_V1_SuspendVirtualMachineRequest: MachineMessage {}
extension Covey_V1_ForkVirtualMachineRequest: MachineMessage {}
