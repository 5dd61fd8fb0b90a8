internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Moves all that a node holds to other nodes, one thing at a time, so that each decision sees the earlier ones.
struct Drain: Sendable {
    /// How long it waits for one thing.
    private static let limit = Duration.seconds(6 * 3600)
    /// It polls, since a wait depends on several records, on heartbeats and on the time.
    private static let pause = Duration.milliseconds(100)

    let context: ServiceContext
    let node: Node
    private var repositories: Repositories { context.repositories }
    private var id: NodeID { node.metadata.id }

    func run(report: (DrainStep) async throws -> Void) async throws {
        try await repositories.restores.requireFinished()
        try await repositories.nodes.update(id) { $0.spec.cordoned = true }
        try await context.turnAwayArrivals(at: id, "node \(node.metadata.name) is being drained")
        var seen: Set<String> = []
        // Each kind is listed when its turn has come, since a VM takes its volumes along.
        while case let left = try await repositories.inventories.contents(of: id).items
            .filter({ !$0.isDeleting && !seen.contains("\($0.kind)/\($0.id)") }), let kind = left.first?.kind
        {
            for item in left where item.kind == kind {
                seen.insert("\(kind)/\(item.id)")
                var step = DrainStep(vm: item.name, tenant: item.tenant)
                step.kind = kind == .vm ? nil : kind.rawValue
                do {
                    let target = try await moveToOpenNode(item) { name in
                        step.node = name
                        try await report(step)
                    }
                    guard let target else { continue }
                    (step.node, step.moved) = (try await repositories.nodes.name(of: target), true)
                } catch let error as CoveyError {
                    // Every node can build it.
                    if item.isBuiltIn, step.node == nil { continue }
                    step.error = error
                }
                try await report(step)
            }
        }
    }

    /// Chooses another target if the first is drained or shut down meanwhile.
    private func moveToOpenNode(_ item: Inventories.Content, begun: (String) async throws -> Void) async throws
        -> NodeID?
    {
        var tried: [String] = []
        while true {
            let before = tried.count
            do {
                return try await move(item) { name in
                    if !tried.contains(name) { tried.append(name) }
                    try await begun(name)
                }
            } catch let error as CoveyError {
                guard tried.count > before, let name = tried.last,
                    try await ifFound({ try await repositories.nodes.get(named: name) })?.closure != nil
                else { throw error }
            }
        }
    }

    /// Returns where it has gone; nil if it has been deleted or moved meanwhile.
    private func move(_ item: Inventories.Content, begun: (String) async throws -> Void) async throws -> NodeID? {
        var preferred: NodeID?
        switch item.kind {
        case .replica where item.isOfVolume:
            guard let volume = VolumeID(item.id) else { return nil }
            return try await ReplicaDeparture(context: context, node: id).wait(for: volume, within: Self.limit)
        case .vm, .replica:
            guard let vm = MachineID(item.id),
                let machine = try await ifFound({ try await repositories.machines.get(vm) }),
                !machine.spec.deleting
            else { return nil }
            if item.kind == .vm { return try await migrate(machine, begun) }
            return try await ReplicaDeparture(context: context, node: id).wait(for: machine, within: Self.limit, begun)
        case .volume:
            guard let key = VolumeID(item.id),
                let volume = try await ifFound({ try await repositories.volumes.get(key) })
            else { return nil }
            if let user = volume.spec.attachments.first {
                throw CoveyError(.conflict, "\(item.text) stays with vm \(user.name)", remedy: "move or detach that VM")
            }
            // On its replica's node it would be the only copy for a while.
            preferred = try await targets().map(\.metadata.id).first { $0 != volume.replica?.node }
        case .snapshot:
            guard let key = SnapshotID(item.id),
                let snapshot = try await ifFound({ try await repositories.snapshots.get(key) })
            else { return nil }
            // A VM can be put back only to a snapshot on its own node.
            preferred = try await ifFound { try await repositories.machines.get(snapshot.spec.machine.machine) }?.status
                .node
            if preferred == id {
                let name = snapshot.spec.machine.name
                throw CoveyError(.conflict, "\(item.text) stays with vm \(name)", remedy: "move that VM")
            }
        case .image, .kernel:
            if let holder = try await targets().map(\.metadata.id).first(where: item.otherHolders.contains) {
                try await repositories.inventories.assign(item.kind, item.id, to: holder)
                return holder
            }
        }
        return try await transfer(item, preferring: preferred, begun)
    }

    private func migrate(_ machine: VirtualMachine, _ begun: (String) async throws -> Void) async throws -> NodeID? {
        guard machine.status.node == id, let machine = try await awaitEarlierMigration(of: machine) else { return nil }
        guard machine.status.node == id else { return machine.status.node }
        if try await isLeavingByItself(machine, begun) {
            return try await Eviction(context: context).wait(for: machine)
        }
        let migrations = Migrations(context: context)
        let asked = try await migrations.request(machine, to: nil, mode: .auto, requestID: nil)
        try await begun(asked.node)
        guard asked.operation != nil else { return nil }
        try await migrations.wait(for: asked)
        return asked.machine.spec.migration?.target
    }

    /// Whether its service takes it off the node. A replica without quota for a successor is migrated live instead.
    private func isLeavingByItself(_ machine: VirtualMachine, _ begun: (String) async throws -> Void) async throws
        -> Bool
    {
        guard machine.isReplaceable else {
            guard machine.spec.service?.departure != nil else { return false }
            try await context.requireMember(id, toMove: "vm \(machine.metadata.name)")
            return true
        }
        if machine.spec.service?.departure != nil { return true }
        do {
            try await begun(repositories.nodes.name(of: Eviction(context: context).request(machine)))
            return true
        } catch let error as CoveyError where error.code == .exhausted && machine.obstacleToLiveMigration == nil {
            return false
        }
    }

    /// Returns the VM once it has no migration in flight; nil if it has been deleted.
    private func awaitEarlierMigration(of machine: VirtualMachine) async throws -> VirtualMachine? {
        try await withDeadline(Self.limit, "an earlier migration of vm \(machine.metadata.name)") {
            while let current = try await ifFound({ try await repositories.machines.get(machine.metadata.id) }) {
                if current.pendingMigration == nil || current.status.node != id { return current }
                try await context.requireMember(id, toMove: "vm \(machine.metadata.name)")
                // A watch of the VM would not show that its node has fallen silent.
                try await Task.sleep(for: Self.pause)
            }
            return nil
        }
    }

    private func transfer(
        _ item: Inventories.Content, preferring preferred: NodeID?, _ begun: (String) async throws -> Void
    ) async throws -> NodeID {
        try await context.requireMember(id, toMove: item.text)
        try await repositories.nodes.require(.inventory)
        let targets = try await targets()
        guard let target = targets.first(where: { $0.metadata.id == preferred }) ?? targets.first else {
            throw CoveyError(.exhausted, "no other node can take \(item.text)", remedy: "see covey node ls")
        }
        let transfers = repositories.transfers
        let request = try await transfers.request(item.kind, item.id, from: id, to: target.metadata.id)
        guard request.source == id else {
            throw CoveyError(.conflict, "an earlier move of \(item.text) has not ended", remedy: "try again")
        }
        try await begun(try await repositories.nodes.name(of: request.target))
        try await withDeadline(Self.limit, "the move of \(item.text)") {
            while let current = try await transfers.get(item.id), current.token == request.token {
                if let error = current.error {
                    try await transfers.remove(current)
                    throw error
                }
                if let silent = try await context.silent(among: [id, request.target]).first {
                    if current.state == .arrived { return }
                    let name = try await repositories.nodes.name(of: silent)
                    try await transfers.fail(current, CoveyError(.unavailable, "node \(name) has fallen silent"))
                }
                try await Task.sleep(for: Self.pause)
            }
        }
        guard try await !repositories.inventories.contents(of: id).items.contains(where: { $0.id == item.id }) else {
            throw CoveyError(.conflict, "the move of \(item.text) was cancelled", remedy: "try again")
        }
        return request.target
    }

    /// The nodes that can take data: those without taints first, and then those with the most unreserved disk space.
    private func targets() async throws -> [Node] {
        func rank(_ node: Node) -> (Int, Int64) {
            (node.spec.taints.isEmpty ? 1 : 0, (node.status.disk?.bytes ?? 0) - (node.status.reserved?.disk.bytes ?? 0))
        }
        return try await context.listNodes().filter { other in
            other.metadata.id != id && other.isReady && !other.spec.cordoned && other.status.address != nil
                && other.status.architecture == node.status.architecture
                && !other.status.conditions.contains { $0.type == .schedulable && $0.state == .no }
        }.sorted { rank($0) > rank($1) }
    }
}

extension ServiceContext {
    /// Ends the moves to a node that is being emptied. What they move stays where it is.
    func turnAwayArrivals(at id: NodeID, _ reason: String) async throws {
        let error = CoveyError(.conflict, reason, remedy: "choose another node")
        try await repositories.moves.cancelMigrations(to: id, because: error)
        for transfer in try await repositories.transfers.list().items
        where transfer.target == id && transfer.state == .requested && transfer.kind != .replica {
            try await repositories.transfers.fail(transfer, error)
        }
    }

    /// Errors: why nothing can be moved off a node.
    func requireMember(_ id: NodeID, toMove what: String) async throws {
        guard peers != nil else {
            throw CoveyError(.conflict, "this host is not in a cluster", remedy: "see covey cluster init --help")
        }
        let node = try await repositories.nodes.get(id)
        let name = node.metadata.name
        guard node.status.address != nil else {
            throw CoveyError(
                .unavailable, "\(what) cannot move: node \(name) has not joined the cluster",
                remedy: "run covey cluster join there", retryable: false)
        }
        guard try await silent(among: [id]).isEmpty else {
            throw CoveyError(
                .unavailable, "\(what) cannot move: node \(name) is off or cannot be reached",
                remedy: "start it and try again; if it is gone for good: covey node rm --force \(name)",
                retryable: false)
        }
    }
}
