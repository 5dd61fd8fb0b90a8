internal import CoveyModel
internal import CoveyStore
internal import CoveySystem

/// Stops the machines of a node whose host goes down, and lets them come back where it does not.
struct HostShutdown: Sendable {
    /// How long it takes at most where nothing else is said.
    static let limit = Duration.seconds(80)
    /// What a machine that is forced needs to be gone.
    private static let margin = Duration.seconds(5)

    let context: ServiceContext

    /// A machine and whether it is where it was wanted.
    struct Outcome: Sendable {
        var machine: VirtualMachine
        var isDone: Bool
    }

    /// Holds every machine that runs or is wanted until the host has booted again, and tells each that has stopped; at
    /// the end of the time, each that has not.
    func stop(within limit: Duration, tell: @escaping @Sendable (Outcome) async throws -> Void) async throws {
        guard (.seconds(1) ... .seconds(3600)).contains(limit) else {
            throw CoveyError(.invalid, "a deadline of \(limit.text) is out of range", remedy: "use 1s to 1h")
        }
        let boot = try await boot()
        let hold = HostHold(boot: boot, grace: max(limit - Self.margin, limit / 2))
        let held = try await change { spec in
            spec.hold = hold
            if spec.onHostShutdown == .stayDown { spec.wanted = .stopped }
            if spec.pool != nil {
                // Its pool makes another one when the host is back.
                spec.wanted = .stopped
                spec.stopMode = .kill
            }
            spec.startsCold = false
            // A pause does not outlive the memory that it keeps.
            if spec.wanted == .paused { spec.wanted = .running }
        } where: {
            // One that has ended may wait for its restart.
            !$0.status.phase.hasEnded || $0.spec.wanted != .stopped
        }
        // A VM that is being deleted may still be flushing its volumes.
        let listing = try await context.repositories.machines.list(node: context.settings.node)
        let goals = held.union(
            listing.items.filter { $0.spec.deleting && !$0.status.phase.hasEnded }.map(\.metadata.id))
        do {
            try await withDeadline(limit, "stopping the VMs") {
                try await finish(goals, tell) { $0.status.phase.hasEnded }
            }
        } catch let error as CoveyError where error.code == .deadline {
            for id in goals {
                guard let machine = try await find(id), !machine.status.phase.hasEnded else { continue }
                try await tell(Outcome(machine: machine, isDone: false))
            }
        }
    }

    /// Takes a shutdown back: what it has stopped comes back, but for what was to stay down.
    func cancel(tell: @escaping @Sendable (Outcome) async throws -> Void) async throws {
        let freed = try await change {
            $0.hold = nil
        } where: {
            $0.spec.hold != nil
        }
        for id in freed {
            if let machine = try await find(id) { try await tell(Outcome(machine: machine, isDone: true)) }
        }
    }

    private func boot() async throws -> String {
        let node = try await context.repositories.nodes.get(context.settings.node)
        guard let boot = node.status.bootID else {
            throw CoveyError(
                .unavailable, "the boot id of node \(node.metadata.name) is unknown", remedy: "restart the daemon")
        }
        return boot
    }

    private func change(
        _ change: @escaping @Sendable (inout MachineSpec) -> Void,
        where isMeant: @Sendable (VirtualMachine) -> Bool
    ) async throws -> Set<MachineID> {
        let listing = try await context.repositories.machines.list(node: context.settings.node)
        let meant = listing.items.filter { !$0.spec.deleting && isMeant($0) }.map(\.metadata.id)
        try await withThrowingTaskGroup { group in
            for id in meant {
                group.addTask {
                    do {
                        _ = try await context.repositories.machines.updateSpec(id) { spec in
                            if !spec.deleting { change(&spec) }
                        }
                    } catch let error as CoveyError where error.code == .notFound {
                        // It is gone already.
                    }
                }
            }
            try await group.waitForAll()
        }
        return Set(meant)
    }

    private func finish(
        _ goals: Set<MachineID>, _ tell: @Sendable (Outcome) async throws -> Void,
        _ isThere: @Sendable (VirtualMachine) -> Bool
    ) async throws {
        var left = goals
        if left.isEmpty { return }
        for try await _ in context.repositories.machines.watch() {
            for id in left.sorted() {
                let machine = try await find(id)
                guard machine.map(isThere) ?? true else { continue }
                left.remove(id)
                if let machine { try await tell(Outcome(machine: machine, isDone: true)) }
            }
            if left.isEmpty { return }
        }
        throw CoveyError(.unavailable, "the store closed the watch")
    }

    private func find(_ id: MachineID) async throws -> VirtualMachine? {
        do { return try await context.repositories.machines.get(id) } catch let error as CoveyError
            where error.code == .notFound
        { return nil }
    }
}

extension MachinePhase {
    fileprivate var hasEnded: Bool { self == .stopped || self == .failed }
}
