internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
internal import Logging
internal import Synchronization

/// Puts the VMs of a stack to sleep and wakes them, wherever they are, and wakes this node's for their connections.
final class SleepController: Sendable {
    private let node: NodeContext
    private let machines: Machines
    /// Nil on a host without networks.
    private let traffic: (any TrafficWatch)?
    /// What the host has reported, and no VM's worker has asked for yet.
    private let senders = Mutex<[MachineID: Set<TrafficSender>]>([:])
    /// The requests that are being handled.
    private let requests = Mutex<Set<WakeRequest>>([])

    init(_ node: NodeContext, machines: Machines, traffic: (any TrafficWatch)?) {
        self.node = node
        self.machines = machines
        self.traffic = traffic
    }

    /// Runs until it is cancelled.
    ///
    /// - Parameter reconcile: Is called for a VM that a connection waits for, once its record says that it is to run.
    func run(reconcile: @escaping @Sendable (MachineID) -> Void) async {
        guard let traffic else { return }
        await withDiscardingTaskGroup { group in
            for await request in traffic.wakeRequests where requests.withLock({ $0.insert(request).inserted }) {
                group.addTask { await self.handle(request, reconcile) }
            }
        }
    }

    /// The other VMs that sleep and wake with one.
    func peers(of machine: VirtualMachine) async throws -> [VirtualMachine] {
        guard let stack = machine.metadata.labels.stackName else { return [] }
        return try await machines.list(Tenant(machine.metadata.tenant), ofStack: stack)
            .filter(machine.sleeps(with:))
    }

    /// Whether anything but its peers has sent a VM traffic since the last call.
    func takeContact(with machine: VirtualMachine) async throws -> Bool {
        let new = try await traffic?.takeSenders() ?? [:]
        let own = senders.withLock { senders in
            senders.merge(new) { $0.union($1) }
            return senders.removeValue(forKey: machine.metadata.id) ?? []
        }
        guard !own.isEmpty, !own.contains(.routed) else { return !own.isEmpty }
        return !own.isSubset(of: try await peers(of: machine).flatMap(\.asSenders))
    }

    /// Each VM's worker calls its sleep off if it has been used after all.
    func sleep(_ group: [VirtualMachine]) async throws {
        for machine in group where machine.spec.wanted == .running {
            _ = try await ifFound { try await machines.updateSpec(machine.metadata.id) { $0.sleep() } }
            try node.faults.reach("sleep.requested")
        }
    }

    /// Wakes a VM and its peers.
    func wake(_ machine: VirtualMachine) async throws {
        try await wake(machine.metadata.id)
        try node.faults.reach("wake.requested")
        try await wakePeers(of: machine)
    }

    func wakePeers(of machine: VirtualMachine) async throws {
        for peer in try await peers(of: machine) where peer.spec.sleeps { try await wake(peer.metadata.id) }
    }

    private func wake(_ id: MachineID) async throws {
        _ = try await ifFound { try await machines.updateSpec(id) { [now = node.clock.now()] in $0.wake(at: now) } }
    }

    /// After a failure, the client's next segment asks again.
    private func handle(_ request: WakeRequest, _ reconcile: (MachineID) -> Void) async {
        defer { requests.withLock { _ = $0.remove(request) } }
        do {
            guard let machine = try await ifFound({ try await machines.get(request.machine) }) else { return }
            if machine.spec.wanted == .running { reconcile(request.machine) }
            guard machine.spec.isAsleep else { return }
            // The members of a stack are not suspended at the same instant.
            if request.sender != .routed,
                try await peers(of: machine).contains(where: { $0.spec.sleeps && $0.asSenders.contains(request.sender) }
                )
            {
                return
            }
            try await wake(machine)
            reconcile(request.machine)
        } catch {
            node.logger.warning("cannot wake a VM", metadata: ["vm": "\(request.machine)", "error": "\(error)"])
        }
    }
}

extension VirtualMachine {
    fileprivate var asSenders: [TrafficSender] { spec.networks.compactMap(\.mac).map(TrafficSender.neighbour) }
}
