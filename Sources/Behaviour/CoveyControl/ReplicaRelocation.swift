internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler

/// Moves the replica of a lost node's VM from a node that cannot run the VM to one that can.
struct ReplicaRelocation {
    /// The time from one attempt to the next, as each copies the whole disks.
    private static let spacing = Duration.seconds(60)

    private let repositories: Repositories
    private var attempts: [MachineID: Duration] = [:]

    init(_ repositories: Repositories) { self.repositories = repositories }

    /// Returns what the VM waits for; nil if its replica is not moving.
    ///
    /// - Parameter now: A monotonic instant.
    mutating func advance(_ machine: VirtualMachine, in view: ClusterView, at now: Duration) async throws -> String? {
        let id = machine.metadata.id
        let present = Set(view.members.filter(\.isPresent).map(\.node.metadata.id))
        guard let holder = machine.replica?.node, present.contains(holder) else { return nil }
        attempts = attempts.filter { now - $0.value < Self.spacing }
        if let transfer = try await repositories.replicas.transfer(of: id), transfer.source == holder {
            if transfer.state == .requested, present.contains(transfer.target) { return try await describe(transfer) }
            if transfer.state == .failed, attempts[id] != nil { return nil }
        }
        let (demand, others) = try await repositories.moves.demand(of: machine, isWoken: machine.spec.sleeps, in: view)
        var scheduler = Scheduler(others)
        guard case .place(let target) = scheduler.schedule(demand), target != holder,
            try await repositories.replicas.canMove()
        else { return nil }
        attempts[id] = now
        return try await describe(try await repositories.replicas.request(id, from: holder, to: target))
    }

    private func describe(_ transfer: Transfer) async throws -> String {
        let source = try await repositories.nodes.name(of: transfer.source)
        let target = try await repositories.nodes.name(of: transfer.target)
        return "its replica is moving to node \(target), since node \(source) cannot run it"
    }
}
