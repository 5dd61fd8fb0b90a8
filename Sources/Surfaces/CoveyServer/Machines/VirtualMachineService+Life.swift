package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore

extension VirtualMachineService {
    package func pause(
        request: Covey_V1_PauseVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let machine = try await context.awake(machine(request.tenant, request.name))
        // One that is on its way, such as back from a crash, would be paused at some instruction of its boot.
        if machine.spec.wanted != .paused && machine.status.phase != .running {
            throw refusal(machine, "only a running VM can be paused")
        }
        return try await change(request.tenant, request.name, request.requestID, .pauseMachine) { spec in
            if spec.wanted == .running { spec.wanted = .paused }
        }
    }

    package func resume(
        request: Covey_V1_ResumeVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let machine = try await machine(request.tenant, request.name)
        if machine.spec.suspends || machine.status.suspended != nil {
            return try await change(request.tenant, request.name, request.requestID, .startMachine) { spec in
                spec.wake(at: context.repositories.now())
                spec.wantStart(cold: false)
            }
        }
        if machine.spec.wanted == .stopped || machine.status.phase.hasEnded {
            throw refusal(machine, "only a paused or suspended VM can be resumed")
        }
        return try await change(request.tenant, request.name, request.requestID, .resumeMachine) { spec in
            if spec.wanted == .paused { spec.wanted = .running }
        }
    }

    package func suspend(
        request: Covey_V1_SuspendVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let machine = try await machine(request.tenant, request.name)
        if request.pauseTtl { try Caller.acting.checkExpiryChange(in: Tenant(named: request.tenant)) }
        let isThere = machine.status.suspended != nil || machine.spec.suspends && machine.spec.wanted == .stopped
        if !isThere && machine.status.phase != .running && machine.status.phase != .paused {
            throw refusal(machine, "only a running VM can be suspended")
        }
        return try await change(request.tenant, request.name, request.requestID, .suspendMachine) { spec in
            spec.wanted = .stopped
            spec.forceStop = false
            spec.suspends = true
            spec.startsCold = false
            if request.pauseTtl { spec.pauseTTL(at: context.repositories.now()) }
        }
    }

    package func migrate(
        request: Covey_V1_MigrateVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_MigrateVirtualMachineResponse {
        let asked = try await Migrations(context: context).request(
            try await machine(request.tenant, request.name),
            to: request.hasNode ? try await context.repositories.nodes.get(named: request.node).metadata.id : nil,
            mode: try MigrationMode.optional(request.mode, "mode") ?? .auto,
            requestID: context.requestID(request.requestID))
        var response = Covey_V1_MigrateVirtualMachineResponse()
        response.mutation = mutation(asked.machine, asked.operation)
        (response.node, response.mode) = (asked.node, asked.mode.wire)
        if let reason = asked.notLive { response.notLive = reason }
        return response
    }

    private func refusal(_ machine: VirtualMachine, _ why: String) -> CoveyError {
        let name = machine.metadata.name
        return CoveyError(
            .conflict, "vm \(name) is \(machine.status.phase.rawValue): \(why)",
            remedy: machine.finishedJobRemedy ?? "covey vm start \(name)",
            resource: ResourceReference("vm", name), retryable: false)
    }
}

extension MachinePhase {
    fileprivate var hasEnded: Bool { self == .stopped || self == .failed }
}
