internal import CoveyModel

/// The capacity that VMs hold on nodes.
///
/// A node's usage is the sum of its reservations, so it cannot drift. Every transaction that increases it rewrites the
/// node's `reserved` key, and compares that key if the node has a policy. The key then holds an upper bound of the sum,
/// so the reservations are read only if an increase does not fit beside it. An empty key has no bound.
struct Reservations: Sendable {
    /// A node, and the last increase of its usage. It must be read before the node's reservations.
    struct Ledger {
        let node: Node
        let record: StoreEntry
        let reserved: StoreEntry?

        static func keys(_ node: NodeID) -> [StoreKey] { [KeySpace.node(node), KeySpace.reserved(node)] }
    }

    /// A VM with its reservation on a node, and a draft that holds while neither changes.
    struct Standing {
        var loaded: Loaded<VirtualMachine>
        let held: Reservation?
        let isQueued: Bool
        let ledger: Ledger?
        var draft: Draft
    }

    private static let boundFormat = RecordFormat<Resources>("reserved")

    let core: RepositoryCore
    private var table: ResourceTable<VirtualMachine> { ResourceTable(core: core) }

    /// The reservations below a prefix. An unreadable one is left out; its VM's node rewrites it.
    func list(_ prefix: StoreKey) async throws -> [NodeID: [Reservation]] {
        var found: [NodeID: [Reservation]] = [:]
        for entry in try await core.store.list(prefix).entries {
            let decoded = try? core.decodedReservations.value(of: entry) {
                (KeySpace.reservingNode(entry.key), try Reservation.format.decode(entry.value))
            }
            guard case (let node?, let reservation)? = decoded else { continue }
            found[node, default: []].append(reservation)
        }
        return found
    }

    func decode(_ entry: StoreEntry?) -> Reservation? { entry.flatMap { try? Reservation.format.decode($0.value) } }

    /// The compares under which a node has room for an increase, and the bound after it.
    /// Errors: ``ErrorCode/exhausted`` if it has none.
    func check(_ increase: Resources, on id: NodeID, ledger known: Ledger? = nil) async throws -> (
        compares: [Compare], bound: Resources?
    ) {
        var ledger = known
        if ledger == nil { ledger = try self.ledger(try await core.store.get(all: Ledger.keys(id)).entries[...]) }
        guard let ledger, ledger.node.spec.overcommit != nil else { return ([], nil) }
        let node = ledger.node
        let used: Resources
        if let bound = try? Self.boundFormat.decode(ledger.reserved?.value ?? []),
            increase.fits(in: node.capacity - bound)
        {
            used = bound
        } else {
            used = try await (list(KeySpace.reservations(id))[id] ?? []).reduce(.zero) { $0 + $1.resources }
        }
        if let shortage = increase.shortage(in: node.capacity - used) {
            throw CoveyError(
                .exhausted, "node \(node.metadata.name) has \(shortage)",
                remedy: "stop or remove VMs there, or raise its limits with covey node set --overcommit",
                resource: ResourceReference("node", node.metadata.name))
        }
        let compares: [Compare] = [
            .modRevision(ledger.record.key, ledger.record.modRevision),
            .modRevision(KeySpace.reserved(id), ledger.reserved?.modRevision ?? .zero),
        ]
        return (compares, used + increase)
    }

    /// Decodes the entries of ``Ledger/keys(_:)``; nil if the node has no record.
    func ledger(_ entries: ArraySlice<StoreEntry?>) throws -> Ledger? {
        guard let record = entries.first ?? nil else { return nil }
        return Ledger(
            node: try Nodes(core: core).decode(record), record: record,
            reserved: entries.last ?? nil)
    }

    /// Adds a reservation in place of `old`. Errors: ``ErrorCode/exhausted`` if the node lacks the difference.
    func add(
        _ reservation: Reservation, replacing old: Reservation? = nil, on node: NodeID, ledger: Ledger? = nil,
        _ draft: inout Draft
    ) async throws {
        let room = try await check(reservation.resources - (old?.resources ?? .zero), on: node, ledger: ledger)
        draft.compares += room.compares
        try put(reservation, on: node, bound: room.bound, &draft)
    }

    /// Adds several new reservations. Errors: ``ErrorCode/exhausted`` if the node lacks their sum.
    func add(_ new: [Reservation], on node: NodeID, ledger: Ledger, _ draft: inout Draft) async throws {
        guard let last = new.last else { return }
        let room = try await check(new.reduce(.zero) { $0 + $1.resources }, on: node, ledger: ledger)
        draft.compares += room.compares
        for reservation in new.dropLast() {
            draft.put(KeySpace.reservation(node, reservation.machine), try Reservation.format.encode(reservation))
        }
        try put(last, on: node, bound: room.bound, &draft)
    }

    /// Adds a reservation without a check.
    func put(_ reservation: Reservation, on node: NodeID, bound: Resources? = nil, _ draft: inout Draft) throws {
        draft.put(KeySpace.reservation(node, reservation.machine), try Reservation.format.encode(reservation))
        draft.put(KeySpace.reserved(node), try bound.map { try Self.boundFormat.encode($0) } ?? [])
    }

    /// See ``MachineWriter/reserve()``.
    func admit(_ id: MachineID, on node: NodeID) async throws -> Bool {
        try await core.settle("reserving capacity for vm \(id)") { () async throws -> Bool? in
            let standing = try await load(id, on: node)
            let (loaded, held, isQueued) = (standing.loaded, standing.held, standing.isQueued)
            var draft = standing.draft
            let wanted = Reservation(loaded.resource, isRunning: true)
            // A start that has begun, or that continues a run after a fork, cannot wait.
            let canWait = loaded.status.phase.holdsNothing && loaded.status.suspended?.template == nil
            if let held, held.isRunning, !canWait || !held.isEvicted && held.resources == wanted.resources {
                return true
            }
            if isQueued { return false }
            var refusal: (reason: String, message: String)?
            if !canWait {
                try put(wanted, on: node, &draft)
            } else if held?.isEvicted == true {
                refusal = ("Requeued", "it was preempted, and waits for capacity on its node")
            } else {
                do { try await add(wanted, replacing: held, on: node, ledger: standing.ledger, &draft) } catch let error
                    as CoveyError
                    where error.code == .exhausted
                { refusal = (Placements.noCapacity, error.message) }
            }
            if let refusal {
                var status = loaded.status
                status.phase = .pending
                status.conditions.set(
                    Condition(
                        type: .scheduled, state: .no, reason: refusal.reason, message: refusal.message,
                        since: core.now()))
                try await table.replace(loaded, status: status, &draft)
                try put(Reservation(loaded.resource, isRunning: false), on: node, &draft)
                draft.put(KeySpace.pending(id), Array(loaded.record.tenant.utf8))
            }
            return try await core.store.transact(draft.transaction).succeeded ? refusal == nil : nil
        }
    }

    /// See ``MachineWriter/updateReservation(isAtRest:)``.
    func update(_ id: MachineID, on node: NodeID, isAtRest: @Sendable (VirtualMachine) -> Bool) async throws {
        try await core.settle("updating the reservation of vm \(id)") { () async throws -> Void? in
            let standing = try await load(id, on: node)
            let (loaded, held, isQueued) = (standing.loaded, standing.held, standing.isQueued)
            var draft = standing.draft
            let rests = isAtRest(loaded.resource)
            var wanted = Reservation(loaded.resource, isRunning: !rests)
            if !rests, let held {
                // CPUs and memory change only at a start.
                (wanted.resources.cpus, wanted.resources.memory) = (held.resources.cpus, held.resources.memory)
                wanted.isEvicted = held.isEvicted
            }
            if let held, wanted != held, wanted.resources.fits(in: held.resources) {
                // A release leaves the bound valid.
                draft.put(KeySpace.reservation(node, id), try Reservation.format.encode(wanted))
            } else if wanted != held {
                try put(wanted, on: node, &draft)
            }
            if rests, isQueued { draft.delete(KeySpace.pending(id)) }
            if rests, loaded.status.unscheduled != nil {
                var status = loaded.status
                status.conditions.clear(.scheduled)
                try await table.replace(loaded, status: status, &draft)
            }
            if draft.operations.isEmpty { return () }
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    func load(_ id: MachineID, on node: NodeID) async throws -> Standing {
        let key = KeySpace.reservation(node, id)
        let (loaded, others) = try await table.load(id, with: [key, KeySpace.pending(id)] + Ledger.keys(node))
        var draft = Draft()
        draft.expect(loaded.specEntry)
        draft.expect(loaded.statusEntry)
        draft.compares.append(.modRevision(key, others[0]?.modRevision ?? .zero))
        return Standing(
            loaded: loaded, held: decode(others[0]), isQueued: others[1] != nil, ledger: try ledger(others[2...]),
            draft: draft)
    }
}
