package import CoveyModel

/// Machines: what is wanted of them and what was seen.
///
/// A mutating call with a request id can be repeated: the repeat returns the first result, with the resource as it
/// stands now. ``ErrorCode/outcomeUnknown`` is resolved in here by reading back, and thrown only where that fails too.
package struct Machines: ResourceRepository {
    /// So many machines fit on a node: each has a uid slot of its own.
    package static let slotsPerNode = Node.machineLimit

    let core: RepositoryCore
    package var table: ResourceTable<VirtualMachine> { ResourceTable(core: core) }

    init(_ core: RepositoryCore) { self.core = core }

    /// Creates a VM with its name and its operation, in one transaction.
    ///
    /// - Parameters:
    ///   - node: Binds it to this node in the same transaction; nil queues it for the placement controller.
    ///   - ttl: How long after it was made it is deleted; nil is never.
    ///   - requestID: The caller's request id; a repeat with the same content returns the first result.
    ///   - trace: See ``MachineStatus/trace``.
    ///   - requested: The spec before the daemon chose ports and claims, by which a repeat is recognized.
    /// - Throws: ``ErrorCode/conflict`` where the name is taken, the request id was used for something else, or the
    ///   image is being deleted, an address or a port is taken;
    ///   ``ErrorCode/invalid`` for a bad name; ``ErrorCode/exhausted`` if the node has no uid slot or capacity left.
    package func create(
        _ tenant: Tenant, name: String, labels: [String: String] = [:], spec: MachineSpec, node: NodeID?,
        ttl: Duration? = nil, requestID: String, kind: OperationKind = .createMachine, trace: String? = nil,
        requested: MachineSpec? = nil
    ) async throws -> (machine: VirtualMachine, operation: Operation) {
        try await create(
            tenant, name: name, labels: labels, spec: spec, node: node, ttl: ttl, requestID: requestID, kind: kind,
            trace: trace, requested: requested
        ) { _, _ in }
    }

    /// Creates the record of a stopped VM whose disk is on its node already, and was that of `original`.
    package func recover(
        _ metadata: Metadata<VirtualMachine>, spec: MachineSpec, from original: MachineID, on node: NodeID
    ) async throws {
        var machine = try make(Tenant(metadata.tenant), metadata.name, metadata.labels, spec, node, nil)
        machine.metadata = metadata
        machine.status.copiedFrom = original
        machine.spec.hasTenantCA = try await core.commonFeatures.contains(.tenantCAs, core)
        var isRetry = false
        _ = try await create(machine, node, "recover-\(metadata.id)", .createMachine, "\(original)") { _, draft in
            defer { isRetry = true }
            try await Successors(core: core).reserveName(of: metadata, isRetry: isRetry, &draft)
        }
    }

    /// - Parameters:
    ///   - isSuccessor: Whether it is the stored ``Successor`` of its name, to which all others yield.
    ///   - also: Adds more to the transaction.
    func create(
        _ tenant: Tenant, name: String, labels: [String: String], spec: MachineSpec, node: NodeID?,
        ttl: Duration? = nil, requestID: String, kind: OperationKind = .createMachine, trace: String?,
        requested: MachineSpec? = nil, isSuccessor: Bool = false,
        also: (MachineID, inout Draft) async throws -> Void
    ) async throws -> (machine: VirtualMachine, operation: Operation) {
        var machine = try make(tenant, name, labels, spec, node, ttl)
        machine.status.trace = trace
        if spec.origin == nil { machine.spec.hasTenantCA = try await core.commonFeatures.contains(.tenantCAs, core) }
        // What names meant at the time of the first try does not make a repeat another request.
        var asked = requested ?? spec
        asked.imageID = nil
        asked.kernelID = nil
        asked.placement?.nodeID = nil
        asked.placement = asked.placement?.unlessDefault
        for index in asked.volumes.indices { asked.volumes[index].volumeID = nil }
        for index in asked.networks.indices { asked.networks[index].networkID = nil }
        // Counted from 1970, so that it says how long and not until when.
        asked.expiresAt = ttl.map { Timestamp(milliseconds: $0.wholeMilliseconds) }
        // What a copy is like, its source says.
        let digest =
            try spec.source.map { RecordCoding.digest(["clone", $0.machine.description, name].map { Array($0.utf8) }) }
            ?? core.digest(kind, name, labels, asked)
        do {
            var isRetry = false
            return try await create(machine, node, requestID, kind, digest) { [metadata = machine.metadata] id, draft in
                defer { isRetry = true }
                if !isSuccessor { try await Successors(core: core).reserveName(of: metadata, isRetry: isRetry, &draft) }
                try await also(id, &draft)
            }
        } catch let error as CoveyError {
            // The VM that has the volume, address, port or capacity may be the one that this request created before;
            // its image may be gone.
            guard let first = try await table.earlier(error, tenant, requestID: requestID, digest: digest) else {
                throw error
            }
            return first
        }
    }

    private func create(
        _ machine: VirtualMachine, _ node: NodeID?, _ requestID: String, _ kind: OperationKind, _ digest: String,
        _ also: (MachineID, inout Draft) async throws -> Void
    ) async throws -> (machine: VirtualMachine, operation: Operation) {
        let metadata = machine.metadata
        var tries = 0
        let made = try await table.create(
            machine, node: node, bound: true, requestID: requestID, kind: kind, digest: digest
        ) { draft, machine in
            var slot: Int?
            try await also(metadata.id, &draft)
            try await claim(for: &machine, on: node, &draft)
            if let node {
                slot = try await bind(machine, to: node, isRetry: tries > 0, &draft)
            } else {
                draft.put(KeySpace.pending(metadata.id), Array(metadata.tenant.utf8))
            }
            tries += 1
            try await Events(core: core).add(
                [Happening(.created, "created from \(machine.spec.image)")],
                about: ResourceReference("vm", metadata.name), metadata.id.description, tenant: metadata.tenant,
                isNew: true, &draft)
            return slot
        }
        return (made.resource, made.operation)
    }

    /// Adds what a VM holds on its node: the binding, a uid slot, host ports and capacity. Returns the slot.
    func bind(_ machine: VirtualMachine, to node: NodeID, isRetry: Bool, _ draft: inout Draft) async throws -> Int {
        try await occupy(node, with: machine, &draft)
        return try await takeSlot(on: node, for: machine.metadata.id, isRetry: isRetry, &draft)
    }

    /// Adds the binding, host ports and capacity.
    ///
    /// - Parameter ledger: The node's capacity, if the caller has read it.
    func occupy(
        _ node: NodeID, with machine: VirtualMachine, ledger: Reservations.Ledger? = nil, _ draft: inout Draft
    ) async throws {
        let metadata = machine.metadata
        try await SpreadCheck(core: core).admit(machine, to: node, &draft)
        try await PortClaims(core).change(
            [], to: machine.spec.ports, of: metadata.id, in: metadata.tenant, on: node, &draft)
        try await Reservations(core: core).add(
            Reservation(machine, isRunning: machine.spec.wanted != .stopped), on: node, ledger: ledger, &draft)
        try addBinding(of: metadata, to: node, &draft)
    }

    func addBinding(of metadata: Metadata<VirtualMachine>, to node: NodeID, _ draft: inout Draft) throws {
        let binding = BindingRecord(tenant: metadata.tenant, generation: metadata.generation)
        draft.create(KeySpace.binding(node, metadata.id), try BindingRecord.format.encode(binding))
    }

    /// Adds a free uid slot of a node, and returns it.
    func takeSlot(on node: NodeID, for id: MachineID, isRetry: Bool, _ draft: inout Draft) async throws -> Int {
        if isRetry { core.slots.forget(node) }
        let slot = try await reserveSlot(node)
        draft.create(KeySpace.uid(node, slot), Array(id.description.utf8))
        return slot
    }

    /// Adds the release of all that ``bind(_:to:isRetry:_:)`` took.
    func unbind(_ loaded: Loaded<VirtualMachine>, from node: NodeID, _ draft: inout Draft) async throws {
        let id = loaded.record.id
        try await PortClaims(core).change(
            loaded.record.spec.ports, to: [], of: id, in: loaded.record.tenant, on: node, &draft)
        draft.delete(KeySpace.reservation(node, id))
        draft.delete(KeySpace.endpoint(id))
        if loaded.record.spec.isBackend { draft.delete(KeySpace.clusterPortBackend(id)) }
        draft.delete(KeySpace.binding(node, id))
        if let slot = loaded.record.uidSlot { draft.delete(KeySpace.uid(node, slot)) }
    }

    /// A change as it is carried out now.
    package func resolved(_ change: MachineLifeChange) -> MachineLifeChange { change.resolved(at: core.now()) }

    /// Up to `limit` VMs that have all the labels, in the order of their names. `next` is empty on the last page.
    package func page(_ tenant: Tenant, labels: [String: String], after name: String, limit: Int) async throws
        -> (items: [VirtualMachine], next: String)
    {
        try await table.page(tenant, labels: labels, after: name, limit: limit)
    }

    /// The machines bound to a node.
    package func list(node: NodeID) async throws -> Listing<VirtualMachine> {
        let (bindings, revision) = try await core.store.list(KeySpace.bindings(node))
        var wanted: [(tenant: String, id: MachineID)] = []
        var (bindingOfSpec, setAside) = ([StoreKey: StoreKey](), [SetAside]())
        for binding in bindings {
            guard let id = KeySpace.boundMachine(binding.key) else {
                setAside.append(SetAside(key: binding.key, reason: "unrecognized key"))
                continue
            }
            do {
                let tenant = try table.read(binding) { try BindingRecord.format.decode($0) }.tenant
                wanted.append((tenant, id))
                bindingOfSpec[KeySpace.spec(tenant, id)] = binding.key
            } catch let error as CoveyError where error.code == .corrupt {
                setAside.append(SetAside(key: binding.key, reason: error.description))
            }
        }
        let loaded = try await table.load(all: wanted)
        setAside += loaded.setAside.map { SetAside(key: bindingOfSpec[$0.key] ?? $0.key, reason: $0.reason) }
        return Listing(items: loaded.found.map(\.resource), setAside: setAside, revision: revision)
    }

    /// The machine's uid slot on its node, from 0; its own as long as the machine exists.
    package func uidSlot(_ id: MachineID) async throws -> Int {
        let loaded = try await table.load(id)
        guard let slot = loaded.record.uidSlot else {
            throw CoveyError(.corrupt, "\(loaded.specEntry.key): the VM has no uid slot")
        }
        return slot
    }

    /// Those of the ports that machines of a node keep others from publishing.
    package func claimed(_ ports: [PublishedPort], on node: NodeID) async throws -> Set<PublishedPort> {
        try await PortClaims(core).claimed(ports, on: node)
    }

    /// The VMs of a node that have these ports.
    package func holders(of ports: [PublishedPort], on node: NodeID) async throws -> Set<MachineID> {
        try await PortClaims(core).holders(of: ports, on: node)
    }

    /// Changes what was seen; the spec's revision stays. `change` has to be idempotent and may be called several times.
    @discardableResult
    package func updateStatus(
        _ id: MachineID, change: @Sendable (inout MachineStatus) throws -> Void
    ) async throws -> VirtualMachine {
        try await table.updateStatus(id, change: change)
    }

    /// Removes all keys of a machine in one transaction: records, name, binding, uid slot, finished runs; idempotent.
    /// Its operations stay until they are pruned.
    ///
    /// Its volumes are detached with it, its addresses rest, its ports are free.
    ///
    /// If it runs a task, its attempt gets `result` in the same transaction; nil means that the command had none.
    ///
    /// Errors: ``ErrorCode/conflict`` while a run of it is not finished.
    package func remove(_ id: MachineID, result: AttemptResult? = nil) async throws {
        try await table.remove(id) { loaded, draft in
            try await release(loaded, result: result, &draft)
            guard let node = loaded.record.node else { return }
            let runs = try await core.store.list(KeySpace.runs(node, id)).entries
            for entry in runs {
                let run = try table.read(entry) { try Run.format.decode($0) }
                guard run.state == .finished else { throw Runs.unfinished(loaded.record.name, run) }
            }
            // What one transaction cannot hold goes first.
            let rest = runs.suffix(16)
            for entry in runs.dropLast(16) {
                _ = try await core.store.transact(Transaction(success: [.delete(entry.key)]))
            }
            for entry in rest { draft.delete(entry.key) }
        }
    }

    /// Adds the release of all that a VM holds, except its runs.
    func release(_ loaded: Loaded<VirtualMachine>, result: AttemptResult?, _ draft: inout Draft) async throws {
        let id = loaded.record.id
        var deleted = Happening(.deleted, "deleted")
        deleted.exitCode = loaded.status.exitCode
        try await table.tell([deleted], loaded, &draft)
        try await TaskAttempts(core: core).end(of: loaded.resource, with: result, &draft)
        try await Volumes(core).takeAll(loaded.record.spec.volumes, from: id, &draft)
        try await Volumes(core).passProtection(from: loaded.resource, to: nil, &draft)
        let (addresses, networks) = (Addresses(core), loaded.record.spec.networks)
        let isReplaced =
            loaded.record.spec.deletionReason == DeletionReason.replaced.rawValue && loaded.record.spec.service == nil
        let successor = isReplaced ? "\(loaded.record.tenant)/\(loaded.record.name)" : nil
        for network in networks { try await addresses.release(network, of: id, successor: successor, &draft) }
        try await addresses.clean(networks, &draft)
        draft.delete(KeySpace.pending(id))
        if loaded.record.spec.isBackend { draft.delete(KeySpace.clusterPortClaim(id)) }
        if let service = loaded.record.spec.service { draft.delete(KeySpace.replica(service.id, id)) }
        if let node = loaded.record.node { try await unbind(loaded, from: node, &draft) }
    }

    /// The VMs of a node, and changes of their specs. A VM that is rebound to another node counts as removed.
    package func watch(node: NodeID) -> ChangeStream<VirtualMachine> {
        let follower = Follower<VirtualMachine>(
            store: core.store, prefix: KeySpace.bindings(node), list: { try await list(node: node) },
            identify: { KeySpace.boundMachine($0) },
            read: { id, _ in
                do { return try await writer(for: id, on: node).load() } catch is MachineRebound {
                    throw CoveyError.notFound("vm", id.description)
                }
            })
        return ChangeStream { try await follower.next() }
    }

    /// One VM and its changes. A listing is empty if the VM does not exist.
    package func watch(_ machine: Metadata<VirtualMachine>) -> ChangeStream<VirtualMachine> {
        table.watch(one: machine)
    }

    /// The same by id.
    package func watch(id: MachineID) async throws -> ChangeStream<VirtualMachine> {
        watch(
            Metadata(id: id, name: "", tenant: try await table.owner(id) ?? "\(Tenant.standard)", createdAt: core.now())
        )
    }

    /// Reserves the lowest free uid slot of a node.
    private func reserveSlot(_ node: NodeID) async throws -> Int {
        if let slot = core.slots.take(node, limit: Machines.slotsPerNode) { return slot }
        let used = try await core.store.list(KeySpace.uids(node)).entries.compactMap { KeySpace.slot($0.key) }
        core.slots.learn(node, used: Set(used))
        guard let slot = core.slots.take(node, limit: Machines.slotsPerNode) else { throw Machines.full(node) }
        return slot
    }

    /// The refusal of a node whose uid slots are all taken.
    static func full(_ node: NodeID) -> CoveyError {
        CoveyError(
            .exhausted, "node \(node) has reached its limit of \(Machines.slotsPerNode) VMs",
            remedy: "remove unused VMs")
    }
}

extension MachineStatus {
    /// Shows the addresses and ports that a spec gives.
    mutating func show(_ spec: MachineSpec) {
        addresses = spec.addresses.map(\.description)
        ports = spec.ports.map(\.description)
    }
}

extension Repositories { package var machines: Machines { Machines(core) } }
