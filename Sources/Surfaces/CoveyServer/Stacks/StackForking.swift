internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import GRPCCore

/// Makes the copy of a stack, with the caller's permissions and quota: whole, or not at all (ADR 98).
struct StackForking: Sendable {
    let plan: StackForkPlan
    let requestID: String
    let call: ServerContext

    private var context: ServiceContext { plan.context }
    private var repositories: Repositories { context.repositories }

    func run() async throws -> StackForkReport {
        var fork = StackFork(of: plan.original.name, requestID: requestID)
        fork.boundary = plan.boundary
        fork.keepsLabels = plan.options.keeps.contains(.labels)
        fork.machines = Set(plan.members.map(\.name))
        let copy = try await repositories.stacks.beginFork(fork, as: plan.options.name, in: plan.tenant)
        do {
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await make(copy) }
                group.addTask { try await renew(copy) }
                try await group.next()
            }
            try await finish(copy)
        } catch {
            // In a task of its own, since the caller may have left. If it fails too, the lease ends the copy.
            _ = await Task { try await remove(copy) }.result
            throw CoveyError.wrapping(error).with(context: "stack \(plan.original.name) was not forked")
        }
        var report = try await Self.report(of: copy, context)
        report.notes = plan.report.notes
        for (index, member) in report.members.enumerated() {
            guard let planned = plan.members.first(where: { $0.name == member.name }) else { continue }
            report.members[index].original = planned.original.metadata.name
            guard member.start == .boot else { continue }
            report.members[index].reason = planned.obstacle ?? "its node cannot fork its memory"
        }
        return report
    }

    /// What the records of a copy say.
    static func report(of copy: StackRecord, _ context: ServiceContext) async throws -> StackForkReport {
        var report = StackForkReport(name: copy.metadata.name)
        let members = try await context.repositories.stacks.members(Tenant(copy.metadata.tenant), copy.metadata.name)
        for machine in members.machines.sorted(by: { $0.metadata.name < $1.metadata.name }) {
            let spec = machine.spec
            var member = StackForkReport.Member(
                name: machine.metadata.name, original: spec.origin?.name ?? "",
                start: spec.origin != nil ? .memory : machine.status.runGeneration > 0 ? .boot : .stopped)
            member.addresses = machine.status.addresses
            member.ports = spec.declaredPorts.map { port in
                var shown = port
                shown.bind = port.place
                return shown.description
            }
            member.clusterPorts = spec.clusterPorts.map(\.description)
            report.members.append(member)
        }
        return report
    }

    private func make(_ copy: StackRecord) async throws {
        let records = try await StackForkRecords(creating: plan)
        let peers = records.shares.map { _ in context.ids.next(Operation.self) }
        var operations: [Operation] = []
        for (id, (node, planned)) in zip(peers, records.shares.sorted { $0.key < $1.key }) {
            var share = planned
            share.peers = peers
            share.addresses = records.addresses
            operations.append(try await repositories.stacks.requestShare(share, of: copy, id: id, on: node))
        }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for operation in operations {
                group.addTask { try await context.finish(operation, within: .seconds(7200)) }
            }
            for try await _ in group {}
        }
        try await start(records.machines)
    }

    /// Starts the members in waves. Those with memory continue together, as their connections do.
    private func start(_ machines: [String: VirtualMachine]) async throws {
        var waiting = plan.members.filter(\.starts)
        while !waiting.isEmpty {
            let open = Set(waiting.map(\.name))
            let forked = waiting.filter(\.keepsMemory)
            var wave = waiting.filter { !$0.keepsMemory && open.isDisjoint(with: $0.after) }
            let awaited = Set(forked.flatMap(\.after))
            if !wave.contains(where: { awaited.contains($0.name) }) { wave += forked }
            // Only labels that were written by hand have a cycle.
            if wave.isEmpty { wave = waiting }
            waiting.removeAll { member in wave.contains { $0.name == member.name } }
            let needed = Set(waiting.flatMap(\.after))
            try await withThrowingTaskGroup(of: Void.self) { group in
                for member in wave {
                    guard let machine = machines[member.name] else { continue }
                    group.addTask { try await start(machine, waitsForHealth: needed.contains(member.name)) }
                }
                for try await _ in group {}
            }
        }
    }

    private func start(_ machine: VirtualMachine, waitsForHealth: Bool) async throws {
        do { try await context.finish(context.start(machine, call: call)) } catch let error as CoveyError {
            throw error.with(context: "vm \(machine.metadata.name) did not start")
        }
        if waitsForHealth { try await context.waitForHealth(of: machine.metadata.id) }
    }

    /// Returns only by throwing: when the copy is being removed, or a node that it needs has fallen silent.
    private func renew(_ copy: StackRecord) async throws {
        let clock = StoreClock()
        while true {
            try await clock.sleep(clock.elapsed() + Stacks.forkLease / 6)
            do {
                try await repositories.stacks.renewFork(of: copy)
                guard let silent = try await silentNode() else { continue }
                throw CoveyError(
                    .failure, "node \(try await repositories.nodes.name(of: silent)) sends no heartbeats",
                    remedy: "try again when it is back, and has removed its part of the copy")
            } catch let error as CoveyError where [.unavailable, .outcomeUnknown].contains(error.code) {
                // The lease outlasts a short outage of the store.
            }
        }
    }

    private func silentNode() async throws -> NodeID? {
        let needed = plan.members.compactMap(\.original.status.node) + plan.original.volumes.compactMap(\.status.node)
        let present = try await repositories.nodes.present().union([context.settings.node])
        return needed.first { !present.contains($0) }
    }

    private func finish(_ copy: StackRecord) async throws {
        let now = repositories.now()
        try await repositories.stacks.finishFork(of: copy) { spec in
            spec.fork?.expiresAt = plan.options.ttl.map { now.advanced(by: $0) }
            for member in plan.members { spec.declaration.workloads[member.name] = member.after }
            spec.declaration.applied = plan.record?.spec.declaration.applied?.renamed(
                plan.names, keepsClusterPorts: plan.options.keeps.contains(.clusterPorts))
            guard plan.options.keeps.contains(.backups) else { return }
            spec.backups = plan.record?.spec.backups
            spec.backups?.since = now
            spec.backups?.drill = nil
            spec.backups?.directories = plan.record?.spec.backups?.directories?.renamed {
                plan.options.replacement(for: $0) ?? $0
            }
        }
    }

    /// A copy that has become whole stays, even if the response of that write was lost.
    private func remove(_ copy: StackRecord) async throws {
        let name = copy.metadata.name
        try await repositories.stacks.requestRemoval(
            of: name, in: plan.tenant, because: .failedCreation
        ) { $0.spec.fork?.requestID == requestID && $0.spec.fork?.deadline != nil }
        guard try await silentNode() == nil else { return }
        try await context.waitForRemoval(ofStack: name, in: plan.tenant, within: .seconds(60))
    }
}
