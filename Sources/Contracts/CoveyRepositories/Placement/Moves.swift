package import CoveyModel

/// Moves a VM, its volumes and its operations to another node in one transaction, so that it always has exactly one.
package struct Moves: Sendable {
    enum Cause { case migration, failover, forcedFailover }

    let core: RepositoryCore
    private var table: ResourceTable<VirtualMachine> { ResourceTable(core: core) }
    private var placements: Placements { Placements(core: core) }

    /// What the scheduler needs to find another node for a VM: its demand, and the cluster without it.
    ///
    /// - Parameters:
    ///   - target: The only node to consider. It overrides the node that the VM names.
    ///   - isWoken: Whether it sleeps, and is to run there.
    package func demand(
        of machine: VirtualMachine, for target: NodeID? = nil, isWoken: Bool = false, in view: ClusterView
    ) async throws -> (demand: Demand, view: ClusterView) {
        var (unbound, view) = (machine, view)
        (unbound.status.node, unbound.spec.volumes) = (nil, [])
        if target != nil || !machine.isPinned { unbound.spec.placement?.nodeID = nil }
        for index in view.members.indices {
            view.members[index].reservations.removeAll { $0.machine == machine.metadata.id }
        }
        var demand = try await placements.demand(of: unbound, in: view)
        demand.reservation.resources = Resources(machine.spec, isRunning: machine.spec.wanted != .stopped || isWoken)
        if let target { demand.pins[target] = "the VM's disks go to another node" }
        if let node = machine.status.node { demand.excluded[node] = "the VM is there" }
        return (demand, view)
    }

    /// A VM's volumes. Errors: ``ErrorCode/conflict`` if one of them cannot move with it.
    @discardableResult
    package func volumes(of machine: VirtualMachine) async throws -> [Volume] {
        try await movableVolumes(of: machine).map(\.resource)
    }

    /// Errors: ``ErrorCode/conflict`` if one of a VM's volumes would keep it from failing over.
    package func checkVolumes(forFailoverOf machine: VirtualMachine) async throws {
        _ = try await movableVolumes(of: machine, mayGrow: true)
    }

    /// The HA VMs that have to leave a lost node.
    ///
    /// - Parameter isConfirmed: Whether an operator says that the host is off, in which case stopped ones leave too.
    package func stranded(on node: NodeID, isConfirmed: Bool) async throws -> [VirtualMachine] {
        // Restored records may name the wrong node and an outdated replica.
        if try await Restores(core: core).isPending() { return [] }
        let held = try await Reservations(core: core).list(KeySpace.reservations(node))[node] ?? []
        let running = Set(held.filter(\.isRunning).map(\.machine))
        return try await Machines(core).list(node: node).items.filter { machine in
            let (spec, status) = (machine.spec, machine.status)
            // A task's command starts only in a VMM that the guard covers, and after a write that the node can no longer make.
            if spec.task != nil { return true }
            guard spec.isHighlyAvailable else { return false }
            if isConfirmed { return !spec.deleting }
            let isWanted =
                running.contains(machine.metadata.id) || spec.hold != nil || spec.startRequest > status.observedStart
            // Its successor waits for its volumes.
            let isReplaced = spec.service?.departure != nil && machine.replica != nil && !spec.writableVolumes.isEmpty
            // Before `starting` no guest runs, and getting there takes a write that the node can no longer make.
            let diesInTime =
                status.phase.holdsNothing || [.scheduled, .preparing, .deleting].contains(status.phase)
                || status.conditions.contains { $0.type == .fenced && $0.state == .yes }
            let isNeeded = !spec.deleting && (spec.sleeps || spec.wanted != .stopped && isWanted)
            return (isReplaced || isNeeded) && diesInTime
        }
    }

    /// Completes a migration whose files are on the target.
    ///
    /// - Parameter copied: The VM and its volumes as they were when the copy began.
    /// - Throws: ``ErrorCode/conflict`` if they have changed since; ``ErrorCode/exhausted`` if the target has no room.
    package func migrate(_ copied: VirtualMachine, volumes: [Volume], for request: MigrationRequest) async throws {
        let name = copied.metadata.name
        try await core.settle("migrating vm \(name)") { () async throws -> Void? in
            var loaded = try await table.load(copied.metadata.id)
            let machine = loaded.resource
            if machine.status.migrated == MigrationOutcome(request) { return () }
            try machine.checkMovable()
            let attached = try await movableVolumes(of: machine)
            guard machine.pendingMigration == request, machine.status.phase.holdsNothing,
                machine.status.runGeneration == copied.status.runGeneration,
                machine.status.suspended == copied.status.suspended,
                attached.map(\.resource.metadata) == volumes.map(\.metadata)
            else {
                throw CoveyError(.conflict, "vm \(name) or a volume changed while it was copied", remedy: "try again")
            }
            var (status, draft) = (loaded.status, Draft())
            status.migrated = MigrationOutcome(request)
            let (from, to) = try await rebind(&loaded, &status, attached, to: request.target, for: .migration, &draft)
            try await table.tell([Happening(.migrated, "migrated from node \(from) to node \(to)")], loaded, &draft)
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Ends the migrations to a node. Their VMs continue where they are.
    package func cancelMigrations(to node: NodeID, because error: CoveyError) async throws {
        for machine in try await Machines(core).list().items {
            guard let request = machine.pendingMigration, request.target == node else { continue }
            _ = try await ifFound {
                try await table.updateStatus(machine.metadata.id) { loaded, draft in
                    if loaded.resource.pendingMigration == request { try table.wake(loaded, &draft) }
                } change: { status in
                    guard status.migrated == machine.status.migrated else { return }
                    status.migrated = MigrationOutcome(request, error: error)
                }
            }
        }
    }

    /// Restarts a VM of a fenced node on another one. Returns false if the VM has changed, or its node has returned.
    ///
    /// - Parameter isForced: Whether the target gets it although it cannot run it now. The VM then waits there.
    package func failOver(
        _ machine: VirtualMachine, to target: NodeID, after mark: Fencing.Mark, isForced: Bool = false
    ) async throws -> Bool {
        var loaded = try await table.load(machine.metadata.id)
        guard loaded.resource == machine, let source = machine.status.node else { return false }
        var (status, draft) = (loaded.status, Draft())
        draft.compares.append(.modRevision(KeySpace.fenced(source), mark.revision))
        let replica = machine.replica
        (status.phase, status.pid, status.suspended, status.forking) = (.pending, nil, nil, nil)
        status.conditions = []
        if replica?.inherited != false {
            status.hasFiles = nil
            status.needsIdentity = false
        }
        if let request = machine.pendingMigration {
            status.migrated = MigrationOutcome(request, error: CoveyError(.failure, "the VM's node was lost"))
        }
        (loaded.record.spec.hold, loaded.record.spec.fork, loaded.record.spec.origin) = (nil, nil, nil)
        // Its memory is lost with its node, and only a VM with memory can sleep.
        if machine.spec.sleeps { loaded.record.spec.wantStart(cold: false) }
        // An earlier restart must not keep it from its boot template.
        loaded.record.spec.startsCold = false
        try await finishRuns(of: machine.metadata.id, on: source, &draft)
        let attached = try await movableVolumes(of: machine, mayGrow: true)
        let (from, to) = try await rebind(
            &loaded, &status, attached, to: target, for: isForced ? .forcedFailover : .failover, &draft)
        var message =
            "failed over from node \(from) to node \(to), and starts from \(machine.failoverSource(at: core.now()))"
        if loaded.record.spec.ports != machine.spec.ports {
            message += "; its published ports are taken there, and were removed"
        }
        try await table.tell([Happening(.failover, message)], loaded, &draft)
        return try await core.store.transact(draft.transaction).succeeded
    }

    /// Removes the VM of a task from a fenced node, which ends its attempt.
    ///
    /// Errors: ``ErrorCode/notFound`` if the node has returned, or the VM has left it.
    package func discard(_ machine: VirtualMachine, after mark: Fencing.Mark) async throws {
        let source = try machine.boundNode()
        let result = AttemptResult(.lost, message: "node \(try await Nodes(core: core).name(of: source)) was lost")
        try await table.remove(machine.metadata.id) { loaded, draft in
            guard loaded.record.node == source,
                try await core.store.get(KeySpace.fenced(source))?.modRevision == mark.revision
            else { throw CoveyError.notFound("the fence of node", "\(source)") }
            draft.compares.append(.modRevision(KeySpace.fenced(source), mark.revision))
            try await finishRuns(of: machine.metadata.id, on: source, &draft)
            try await Machines(core).release(loaded, result: result, &draft)
        }
    }

    /// Adds the end of a VM's runs on a node, which then removes what is left of them.
    func finishRuns(of id: MachineID, on node: NodeID, _ draft: inout Draft) async throws {
        for entry in try await core.store.list(KeySpace.runs(node, id)).entries {
            var run = try Run.format.decode(entry.value)
            (run.state, run.finishedAt) = (.finished, core.now())
            draft.replace(entry, try Run.format.encode(run, over: entry.value))
        }
    }

    /// Adds the change of node. Returns the names of the old and the new one.
    ///
    /// - Parameter incoming: The run on the target that continues the VM, and has its uid slot already.
    func rebind(
        _ loaded: inout Loaded<VirtualMachine>, _ status: inout MachineStatus, _ volumes: [Loaded<Volume>],
        to target: NodeID, for cause: Cause, incoming: Run? = nil, _ draft: inout Draft
    ) async throws -> (from: String, to: String) {
        let (source, nodes) = (try loaded.resource.boundNode(), Nodes(core: core))
        let name = try await nodes.get(target).metadata.name
        let hasCopy = cause == .migration || loaded.resource.replica != nil
        let replica =
            cause == .migration ? try await Replicas(core: core).kept(by: loaded.resource, on: target, &draft) : nil
        draft.expect(loaded.specEntry)
        draft.delete(KeySpace.pending(loaded.record.id))
        try await Machines(core).unbind(loaded, from: source, &draft)
        let isPinned = loaded.record.spec.placement?.node != nil
        if isPinned { loaded.record.spec.placement?.node = name }
        loaded.record.spec.placement?.nodeID = isPinned ? target : nil
        if cause == .forcedFailover {
            try await park(&loaded, &status, on: target, &draft)
        } else {
            try await nodes.requireOpen(target, &draft)
            try await Machines(core).occupy(target, with: loaded.resource, &draft)
        }
        loaded.record.uidSlot = incoming?.incomingSlot
        if incoming == nil {
            loaded.record.uidSlot = try await Machines(core).takeSlot(
                on: target, for: loaded.record.id, isRetry: true, &draft)
        }
        try await placements.assign(&loaded, to: target, &draft)
        for var volume in volumes {
            volume.status.move(to: target, at: core.now())
            draft.expect(volume.specEntry)
            draft.replace(
                volume.statusEntry, try Volume.statusFormat.encode(volume.status, over: volume.statusEntry.value))
        }
        status.node = target
        status.replica = replica
        status.standby = replica?.node
        status.diskLayers = nil
        for type in [ConditionType.scheduled, ConditionType.replicated, ConditionType.standby] {
            status.conditions.clear(type)
        }
        if incoming == nil {
            status.bootID = nil
            status.conditions.clear(.fenced)
        }
        status.move = MachineMove(of: loaded.resource, at: core.now(), hasCopy: hasCopy, run: incoming?.generation)
        status.move?.lacksRootDisk = cause != .migration && loaded.resource.replica?.inherited == true
        try await table.replace(loaded, status: status, &draft)
        return (try await nodes.name(of: source), name)
    }

    /// Binds a VM with only its disks reserved, and without a check of capacity or placement rules.
    private func park(
        _ loaded: inout Loaded<VirtualMachine>, _ status: inout MachineStatus, on node: NodeID, _ draft: inout Draft
    ) async throws {
        let ports = PortClaims(core)
        draft.compares.append(.exists(KeySpace.node(node)))
        if try await !ports.claimed(loaded.record.spec.ports, on: node).isEmpty {
            loaded.record.spec.ports = []
            status.show(loaded.record.spec)
        }
        let record = loaded.record
        try await ports.change([], to: record.spec.ports, of: record.id, in: record.tenant, on: node, &draft)
        try Reservations(core: core).put(Reservation(loaded.resource, isRunning: false), on: node, &draft)
        let binding = BindingRecord(tenant: record.tenant, generation: record.generation)
        draft.create(KeySpace.binding(node, record.id), try BindingRecord.format.encode(binding))
    }

    /// - Parameter mayGrow: Whether a resize may be unfinished. The VM's next start completes it.
    func movableVolumes(of machine: VirtualMachine, mayGrow: Bool = false) async throws -> [Loaded<Volume>] {
        var found: [Loaded<Volume>] = []
        for id in machine.spec.volumeIDs {
            let volume = try await ResourceTable<Volume>(core: core).load(id)
            let (name, spec) = (volume.record.name, volume.record.spec)
            if let other = spec.attachments.first(where: { $0.machine != machine.metadata.id }) {
                throw CoveyError(
                    .conflict, "vm \(machine.metadata.name) cannot move: vm \(other.name) uses volume \(name) too",
                    remedy: "detach it from one of them", resource: ResourceReference("volume", name))
            }
            guard volume.status.state == .ready, mayGrow || volume.status.size ?? spec.size >= spec.size else {
                throw CoveyError(
                    .conflict, "vm \(machine.metadata.name) cannot move: volume \(name) is being created or resized",
                    remedy: "try again when that has finished", resource: ResourceReference("volume", name))
            }
            found.append(volume)
        }
        return found
    }
}

extension [VirtualMachine] {
    /// The order in which the VMs of a lost node get capacity. A replica is on one node only, so its VM goes first.
    package var inFailoverOrder: [VirtualMachine] {
        func rank(_ machine: VirtualMachine) -> (Int, Int, MachineID) {
            (-(machine.spec.placement?.priority ?? 0), machine.replica == nil ? 1 : 0, machine.metadata.id)
        }
        return sorted { rank($0) < rank($1) }
    }
}
