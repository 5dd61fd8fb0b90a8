internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient {
    /// Asks for its CPUs to be stopped.
    package func pauseMachine(
        _ name: String, requestID: String = requestID()
    ) async throws -> Mutation<VirtualMachine> {
        let request = Covey_V1_PauseVirtualMachineRequest(self, name, requestID)
        return try await mutate { try await machines.pause(request, options: options) }
    }

    /// Asks for its memory to be kept on disk, and its VMM to end.
    package func suspendMachine(
        _ name: String, requestID: String = requestID()
    ) async throws -> Mutation<VirtualMachine> {
        let request = Covey_V1_SuspendVirtualMachineRequest(self, name, requestID)
        return try await mutate { try await machines.suspend(request, options: options) }
    }

    /// Asks for its CPUs to go on, or for a suspended one to come back.
    package func resumeMachine(
        _ name: String, requestID: String = requestID()
    ) async throws -> Mutation<VirtualMachine> {
        let request = Covey_V1_ResumeVirtualMachineRequest(self, name, requestID)
        return try await mutate { try await machines.resume(request, options: options) }
    }

    /// Stops all machines of the node since its host goes down, or takes that back. Returns what became of each.
    package func shutDownHost(within limit: Duration?, cancel: Bool) async throws -> [MachineShutdown] {
        var message = Covey_V1_ShutdownRequest()
        if let limit { message.deadline = Google_Protobuf_Duration(milliseconds: limit.wholeMilliseconds) }
        message.cancel = cancel
        let request = message
        return try await once {
            try await system.shutdown(request, options: streamOptions) { response in
                var ends: [MachineShutdown] = []
                for try await part in response.messages {
                    ends.append(
                        MachineShutdown(
                            name: part.machine.name, isDone: part.done,
                            phase: try MachinePhase(wire: part.phase, "phase"), node: part.hasNode ? part.node : nil,
                            warning: part.hasWarning ? part.warning : nil))
                }
                return ends
            }
        }
    }
}
