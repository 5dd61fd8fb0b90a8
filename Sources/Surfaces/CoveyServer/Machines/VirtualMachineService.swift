package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore

/// `covey.v1.VirtualMachines`: writes what is wanted of machines and reads what was seen.
package struct VirtualMachineService: Covey_V1_VirtualMachines.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.VirtualMachines",
        [
            RPC("Create", .tenant((.vm, .create)), .post("vms")),
            RPC("Get", .tenant((.vm, .read)), .get("vms/{name}")),
            RPC("List", .tenant((.vm, .read)), .get("vms")),
            RPC("Watch", .tenant((.vm, .read)), .get("watch/vms", .events)),
            RPC("Wait", .tenant((.vm, .read)), .get("vms/{name}/wait")),
            RPC("Start", .tenant((.vm, .change)), .post("vms/{name}/start")),
            RPC("Stop", .tenant((.vm, .change)), .post("vms/{name}/stop")),
            RPC("Kill", .tenant((.vm, .change)), .post("vms/{name}/kill")),
            RPC("Restart", .tenant((.vm, .change)), .post("vms/{name}/restart")),
            RPC("Pause", .tenant((.vm, .change)), .post("vms/{name}/pause")),
            RPC("Migrate", .tenant((.vm, .change)), .post("vms/{name}/migrate")),
            RPC("Suspend", .tenant((.vm, .change)), .post("vms/{name}/suspend")),
            RPC("Resume", .tenant((.vm, .change)), .post("vms/{name}/resume")),
            RPC("Delete", .tenant((.vm, .delete)), .delete("vms/{name}")),
            RPC("Exec", .tenant((.vm, .use)), .post("vms/{name}/exec", .command), .get("vms/{name}/terminal", .socket)),
            RPC("Attach", .tenant((.vm, .use)), .get("vms/{name}/attach", .socket)),
            RPC("ListExecs", .tenant((.vm, .read)), .get("vms/{name}/execs")),
            RPC("Logs", .tenant((.vm, .use)), .get("vms/{name}/logs", .logs)),
            RPC("Update", .tenant((.vm, .change), (.vm, .use)), .patch("vms/{name}")),
            RPC("Clone", .tenant((.vm, .create), (.vm, .use)), .post("vms/{name}/clone")),
            RPC("Replace", .tenant((.vm, .create), (.vm, .delete), (.vm, .use)), .post("vms/{name}/replace")),
            RPC("Fork", .tenant((.vm, .create), (.vm, .use)), .post("vms/{name}/fork")),
            RPC("Rename", .tenant((.vm, .change)), .post("vms/{name}/rename")),
            RPC("ListPorts", .tenant((.vm, .read)), .get("vms/{name}/ports")),
            RPC("ListConnections", .tenant((.vm, .read)), .get("vms/{name}/connections")),
            RPC("SignalExec", .tenant((.vm, .use)), .post("vms/{name}/execs/{exec}/signal")),
            RPC("WriteExec", .tenant((.vm, .use)), .post("vms/{name}/execs/{exec}/input")),
            RPC("GetFigures", .tenant((.vm, .read)), .get("stats")),
        ],
        models: [
            ModelForm(Covey_V1_Exec.self, ExecRecord.init), ModelForm(Covey_V1_FieldChange.self, FieldChange.init),
            ModelForm(Covey_V1_ListeningPort.self, ListeningPort.init),
            ModelForm(Covey_V1_ConnectionRecord.self) { try ConnectionRecord($0) },
            ModelForm(Covey_V1_MachineUse.self, MachineUse.init),
            ModelForm(Covey_V1_VirtualMachine.self, VirtualMachine.init),
        ])

    let context: ServiceContext

    package func create(
        request: Covey_V1_CreateVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let tenant = try Tenant(named: request.tenant)
        let request = try await RunPreparation(context: context, tenant: tenant, call: call).prepare(request)
        let requestID = context.requestID(request.requestID)
        let wish: MachineRequest = try await context.joiningItsStack(MachineRequest(request), in: tenant)
        try Caller.acting.check(wish, in: tenant)
        var routing = try await MachineRouting(context, wish)
        var spec = try await MachineResolution(context, dryRun: request.dryRun)
            .resolve(wish, routing, tenant: tenant, requestID: requestID)
        try await routing.narrow(for: spec, labels: wish.labels, in: tenant)
        routing.pin(&spec)
        try await routing.checkVolumes(of: spec)
        let name = try wish.name ?? MachineResolution.name(image: wish.image, requestID: requestID)
        let requested = spec
        let claims = MachineClaims(context: context)
        if request.dryRun {
            spec = try await claims.settled(spec, in: tenant, on: routing.target, dryRun: true)
            let planned = try await context.repositories.machines.plan(
                tenant, name: name, labels: wish.labels, spec: spec, node: routing.boundAtOnce, ttl: wish.ttl)
            var answer = mutation(planned, nil)
            if routing.boundAtOnce == nil {
                answer.nodes = try await context.verdicts(on: planned).map { Covey_V1_NodeVerdict($0) }
            }
            return answer
        }
        let made = try await claims.claiming(for: requested, in: tenant, on: routing.target) { spec in
            try await context.repositories.machines.create(
                tenant, name: name, labels: wish.labels, spec: spec, node: routing.boundAtOnce,
                ttl: wish.ttl, requestID: requestID, trace: ObservedCall.traceparent, requested: requested)
        }
        return mutation(
            made.machine.status.node == nil ? try await routing.decided(made.machine) : made.machine, made.operation)
    }

    package func get(
        request: Covey_V1_GetVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachine {
        Covey_V1_VirtualMachine(try await context.shown([try await machine(request.tenant, request.name)])[0])
    }

    package func list(
        request: Covey_V1_ListVirtualMachinesRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListVirtualMachinesResponse {
        let page = try await context.repositories.machines.page(
            try Tenant(named: request.tenant), labels: request.labels, after: request.pageToken,
            limit: try Page<VirtualMachine>.size(request.pageSize))
        var response = Covey_V1_ListVirtualMachinesResponse()
        response.items = try await context.shown(page.items).map { Covey_V1_VirtualMachine($0) }
        response.nextPageToken = page.next
        return response
    }

    package func start(
        request: Covey_V1_StartVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let ttl = request.hasTtl ? Duration.milliseconds(try request.ttl.milliseconds("ttl")) : nil
        let action = try ExpiryAction.optional(request.onExpiry, "on_expiry")
        if let ttl {
            try MachineLife.check(ttl, "ttl")
            try Caller.acting.checkExpiryChange(in: Tenant(named: request.tenant))
        }
        return try await change(
            request.tenant, request.name, request.requestID, .startMachine, parameters: request.cold ? "cold" : ""
        ) { spec in
            spec.wake(at: context.repositories.now())
            spec.wantStart(cold: request.cold)
            if let ttl { spec.restartTTL(ttl, action: action, at: context.repositories.now()) }
        }
    }

    package func stop(
        request: Covey_V1_StopVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let limit = request.hasTimeout ? try request.timeout.milliseconds("timeout") : nil
        if let limit { try context.validation.check(stopTimeout: limit) }
        if request.pauseTtl { try Caller.acting.checkExpiryChange(in: Tenant(named: request.tenant)) }
        let found: VirtualMachine = try await machine(request.tenant, request.name)
        let force = request.force
        var obstacle: CoveyError?
        if force || request.pauseTtl {
            _ = try await context.awake(found)
        } else {
            obstacle = try await context.resumeForStop(found)
        }
        let kind = force ? OperationKind.killMachine : .stopMachine
        let stop: Covey_V1_VirtualMachineMutation = try await change(
            request.tenant, request.name, request.requestID, kind, parameters: limit.map { String($0) } ?? ""
        ) { spec in
            spec.wanted = .stopped
            spec.suspends = false
            spec.stopMode = force ? .kill : .graceful
            if let limit { spec.stopTimeoutMilliseconds = limit }
            if request.pauseTtl { spec.pauseTTL(at: context.repositories.now()) }
        }
        if let obstacle { throw obstacle }
        return stop
    }

    package func kill(
        request: Covey_V1_KillVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        guard request.hasSignal else {
            _ = try await context.awake(machine(request.tenant, request.name))
            let mode = request.powerOff ? StopMode.powerOff : .kill
            return try await change(
                request.tenant, request.name, request.requestID, .killMachine,
                parameters: request.powerOff ? "power-off" : ""
            ) { ($0.wanted, $0.stopMode) = (.stopped, mode) }
        }
        guard !request.powerOff else {
            throw CoveyError(.invalid, "a power-off sends no signal", remedy: "omit the signal or the power-off")
        }
        let signal = request.signal
        guard (1...64).contains(signal) else { throw CoveyError(.invalid, "unknown signal \(signal)") }
        let machine = try await machine(request.tenant, request.name)
        let node = try machine.boundNode()
        try await context.bounded("sending signal \(signal) to vm \(machine.metadata.name)") { gateway in
            try await gateway.signal(on: node, machine, exec: ExecRecord.main, signal: signal)
        }
        return mutation(machine, nil)
    }

    package func restart(
        request: Covey_V1_RestartVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        _ = try await context.awake(machine(request.tenant, request.name))
        return try await change(request.tenant, request.name, request.requestID, .restartMachine) { spec in
            spec.wanted = .running
            spec.forceStop = false
            spec.hold = nil
            spec.suspends = false
            spec.startsCold = true
            spec.restartRequest += 1
        }
    }

    package func delete(
        request: Covey_V1_DeleteVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let machine = try await machine(request.tenant, request.name)
        let isInUse = !machine.status.phase.isAtRest || machine.spec.sleeps
        if !request.force && !machine.spec.isProtected && isInUse && !machine.spec.deleting {
            let name = machine.metadata.name
            throw CoveyError(
                .conflict, "vm \(name) is \(machine.spec.sleeps ? "asleep" : machine.status.phase.rawValue)",
                remedy: "stop it first (covey vm stop \(name)), or force the removal (covey vm rm -f \(name))",
                resource: ResourceReference("vm", name))
        }
        let reason: DeletionReason = request.purge ? .purged : .requested
        if machine.leavesTrash(because: reason), !machine.spec.deleting, !machine.spec.isProtected {
            var check = TrashCheck(context)
            check.add(rootDiskOf: machine)
            try await check.require(or: "add --purge")
        }
        if machine.needsResume(toEnd: reason) {
            // A caller that leaves must not leave it running.
            return try await Caller.evenIfLeft { [self] in
                try await context.resume(machine, toEnd: reason)
                return try await markDeleted(machine, because: reason, request)
            }
        }
        if request.graceful, !machine.spec.isProtected { _ = try await context.awake(machine) }
        return try await markDeleted(machine, because: reason, request)
    }

    private func markDeleted(
        _ machine: VirtualMachine, because reason: DeletionReason, _ request: Covey_V1_DeleteVirtualMachineRequest
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let changed = try await context.repositories.machines.updateSpec(
            machine.metadata.id, requestID: context.requestID(request.requestID), kind: .deleteMachine
        ) { spec in
            guard spec.markDeleted(because: reason) else {
                let name = machine.metadata.name
                throw CoveyError(
                    .conflict, "vm \(name) is protected against deletion",
                    remedy: "remove the protection first: covey vm protect --off \(name)",
                    resource: ResourceReference("vm", name))
            }
            spec.wanted = .stopped
            if request.force, !request.graceful { spec.stopMode = max(spec.stopMode, .kill) }
        }
        return mutation(changed.machine, changed.operation)
    }

    /// A machine by name or id.
    func machine(_ tenant: String, _ name: String) async throws -> VirtualMachine {
        try await context.machine(tenant, name)
    }

    func change(
        _ tenant: String, _ name: String, _ requestID: String, _ kind: OperationKind, parameters: String = "",
        _ body: @escaping @Sendable (inout MachineSpec) -> Void
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let machine = try await machine(tenant, name)
        let starts = kind == .startMachine || kind == .restartMachine
        if starts {
            try await MachineClaims(context: context).makeRoom(
                for: machine.spec, in: machine.metadata.tenant, on: machine.status.node)
        }
        let changed = try await context.repositories.machines.updateSpec(
            machine.metadata.id, requestID: context.requestID(requestID), kind: kind, parameters: parameters
        ) { spec in
            guard !spec.deleting else {
                throw CoveyError(
                    .conflict, "vm \(machine.metadata.name) is being deleted",
                    resource: ResourceReference("vm", machine.metadata.name))
            }
            if starts { spec.claimAll() }
            body(&spec)
        }
        return mutation(changed.machine, changed.operation)
    }

    func mutation(_ machine: VirtualMachine, _ operation: Operation?) -> Covey_V1_VirtualMachineMutation {
        var answer = Covey_V1_VirtualMachineMutation()
        answer.virtualMachine = Covey_V1_VirtualMachine(machine)
        if let operation { answer.operation = Covey_V1_Operation(operation) }
        return answer
    }
}

extension MachinePhase {
    /// Whether nothing of the machine runs that anybody would miss: one that stops has ended already.
    fileprivate var isAtRest: Bool {
        switch self {
        case .pending, .stopping, .stopped, .failed, .deleting: true
        case .scheduled, .preparing, .starting, .running, .paused, .unknown: false
        }
    }
}
