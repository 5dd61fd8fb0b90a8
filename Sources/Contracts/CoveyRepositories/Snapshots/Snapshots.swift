package import CoveyModel

/// Machines as they were at one moment.
package struct Snapshots: ResourceRepository {
    let core: RepositoryCore
    package var table: ResourceTable<Snapshot> { ResourceTable(core: core) }
    private var machines: ResourceTable<VirtualMachine> { ResourceTable(core: core) }

    init(_ core: RepositoryCore) { self.core = core }

    /// Asks for a snapshot of a machine, with its operation, in one transaction that the machine's node is woken up by.
    ///
    /// - Parameters:
    ///   - name: Nil is the machine's own name with the first number that is free.
    ///   - drivers: The drivers whose machines can be forked.
    /// - Throws: ``ErrorCode/notFound``; ``ErrorCode/conflict`` where the name is taken, the machine is forked or
    ///   snapshotted already, or neither runs nor stands still; ``ErrorCode/unsupported`` for what two machines cannot have.
    package func create(
        of id: MachineID, name: String?, labels: [String: String] = [:], drivers: [DriverName], requestID: String
    ) async throws -> (snapshot: Snapshot, operation: Operation) {
        try Request.check(requestID)
        if let name { try Names.check(name, kind: "snapshot") }
        let kind = OperationKind.snapshotMachine
        let digest = try core.digest(kind, name ?? "", labels, id)
        let snapshot = core.ids.next(Snapshot.self)
        return try await core.settle("requesting a snapshot of vm \(id)") {
            guard let tenant = try await machines.owner(id) else { throw CoveyError.notFound("vm", id.description) }
            var (loaded, others) = try await machines.load(tenant, id, with: [KeySpace.request(tenant, requestID)])
            if let first = try await table.firstResult(others[0], requestID: requestID, digest: digest),
                let operation = first.operation
            {
                return (first.resource, operation)
            }
            let source = loaded.resource
            try source.checkSnapshot(drivers: drivers)
            if !source.spec.writableVolumes.isEmpty || source.status.phase == .paused {
                try await Nodes(core: core).require(.volumeSnapshots)
            }
            _ = try source.boundNode()
            let chosen = try await freeName(name, of: source.metadata.name, tenant)
            // A copy of a running machine has begun with what is no snapshot.
            var parent = source.status.lastSnapshot
            if let last = parent, try await table.owner(last) == nil { parent = nil }
            let request = ForkRequest(snapshot: snapshot)
            let made = Snapshot(
                metadata: Metadata(
                    id: snapshot, name: chosen, tenant: tenant, labels: labels, createdAt: core.now()),
                spec: SnapshotSpec(
                    machine: MachineSource(machine: id, name: source.metadata.name),
                    content: MachineSpec.fork(of: source, request), parent: parent,
                    wantsMemory: [.running, .paused].contains(source.status.phase) || source.status.phase.isBeginning
                        || source.status.suspended != nil),
                status: SnapshotStatus(node: source.status.node))
            loaded.record.spec.fork = request
            var draft = Draft()
            try machines.change(&loaded, &draft)
            draft.expect(loaded.statusEntry)
            draft.create(KeySpace.name(Snapshot.kind, tenant, chosen), Array(snapshot.description.utf8))
            try table.add(made, node: nil, uidSlot: nil, to: &draft)
            if let image = source.spec.imageID { try await Images(core).expectKept(image, &draft) }
            let operation = machines.operation(
                kind, on: loaded.record.metadata(.zero), generation: loaded.record.generation, requestID: requestID,
                node: loaded.record.node)
            try table.add(
                Request(id: requestID, digest: digest, operation: operation), target: snapshot, tenant: tenant,
                to: &draft)
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? (made.at(result.revision), operation.at(result.revision)) : nil
        }
    }

    /// Errors: ``ErrorCode/conflict`` where a name is taken, ``ErrorCode/invalid`` for one that none can have.
    package func checkFree(_ tenant: Tenant, _ name: String) async throws {
        try Names.check(name, kind: "snapshot")
        let key = KeySpace.name(Snapshot.kind, tenant.description, name)
        if try await core.store.get(key) != nil { throw table.nameTaken(name) }
    }

    /// Adds a snapshot that comes from elsewhere, made now. Errors: ``ErrorCode/conflict`` where the name is taken.
    package func add(_ snapshot: Snapshot) async throws -> Snapshot {
        var snapshot = snapshot
        snapshot.metadata.createdAt = core.now()
        let (id, name, tenant) = (snapshot.metadata.id, snapshot.metadata.name, snapshot.metadata.tenant)
        return try await core.settle("adding snapshot \(name)") {
            // What an attempt with an unknown outcome has made.
            if try await table.owner(id) != nil { return try await table.load(id).resource }
            try await checkFree(try Tenant(tenant), name)
            var draft = Draft()
            draft.create(KeySpace.name(Snapshot.kind, tenant, name), Array(id.description.utf8))
            try table.add(snapshot, node: nil, uidSlot: nil, to: &draft)
            if let image = snapshot.spec.content.imageID { try await Images(core).expectKept(image, &draft) }
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? snapshot.at(result.revision) : nil
        }
    }

    /// Puts a machine that stands still back to a snapshot of it, from which it goes on, in one transaction.
    ///
    /// - Parameters:
    ///   - overwritesVolumes: Whether the caller accepts that the snapshot's volumes are reverted too.
    ///   - disposal: What may happen to the disks that are replaced.
    /// - Throws: ``ErrorCode/notFound`` where the machine is gone; ``ErrorCode/conflict`` where it does not stand still, or
    ///   the snapshot cannot be used.
    package func restore(
        _ id: SnapshotID, cold: Bool = false, overwritesVolumes: Bool = false, disposal: Disposal = .keep,
        requestID: String
    ) async throws -> (machine: VirtualMachine, operation: Operation) {
        try Request.check(requestID)
        let kind = OperationKind.startMachine
        let digest = RecordCoding.digest(["restore", id.description, "\(cold)"].map { Array($0.utf8) })
        return try await core.settle("restoring snapshot \(id)") {
            let snapshot = try await table.load(id)
            let source = snapshot.record.spec.machine
            guard let tenant = try await machines.owner(source.machine) else {
                throw CoveyError(
                    .notFound, "vm \(source.name), the source of snapshot \(snapshot.record.name), no longer exists",
                    remedy: "restore it as a new VM: covey snapshot restore \(snapshot.record.name) --as NAME",
                    resource: ResourceReference("vm", source.name))
            }
            var (loaded, others) = try await machines.load(
                tenant, source.machine, with: [KeySpace.request(tenant, requestID)])
            if let first = try await machines.firstResult(others[0], requestID: requestID, digest: digest),
                let operation = first.operation
            {
                return (first.resource, operation)
            }
            try snapshot.resource.checkUsable()
            if let node = snapshot.status.node, node != loaded.record.node {
                throw CoveyError(
                    .conflict, "snapshot \(snapshot.record.name) and vm \(source.name) are on different nodes",
                    remedy: "restore it as a new VM: covey snapshot restore \(snapshot.record.name) --as NAME")
            }
            try loaded.resource.checkRestorable()
            try loaded.resource.checkVolumes(of: snapshot.resource, cold: cold)
            _ = try await Volumes(core).revertible(to: snapshot.resource, of: loaded.resource)
            guard overwritesVolumes || snapshot.status.volumes.isEmpty else {
                throw CoveyError(
                    .conflict,
                    "a revert to snapshot \(snapshot.record.name) overwrites \(snapshot.resource.overwrittenDisks)",
                    remedy:
                        "confirm that with --force (overwrite_volumes in the API), or restore to a new VM with --as",
                    resource: ResourceReference("snapshot", snapshot.record.name))
            }
            loaded.record.spec.origin = MachineOrigin(
                machine: source.machine, name: source.name, template: id.template)
            loaded.record.spec.origin?.disposal = disposal
            loaded.record.spec.wantStart(cold: cold)
            if snapshot.status.memory != nil, !cold {
                loaded.record.spec.revertKernel(to: snapshot.record.spec.content)
            }
            var status = loaded.status
            status.beganWith = nil
            var draft = Draft()
            draft.expect(snapshot.specEntry)
            try machines.change(&loaded, &draft)
            draft.replace(
                loaded.statusEntry, try VirtualMachine.statusFormat.encode(status, over: loaded.statusEntry.value))
            let operation = machines.operation(
                kind, on: loaded.record.metadata(.zero), generation: loaded.record.generation, requestID: requestID,
                node: loaded.record.node)
            try machines.add(
                Request(id: requestID, digest: digest, operation: operation), target: source.machine, tenant: tenant,
                to: &draft)
            let result = try await core.store.transact(draft.transaction)
            loaded.status = status
            return result.succeeded ? (loaded.resource.at(result.revision), operation.at(result.revision)) : nil
        }
    }

    /// Changes what was seen. `change` has to be idempotent and may be called several times.
    @discardableResult
    package func updateStatus(
        _ id: SnapshotID, change: @Sendable (inout SnapshotStatus) throws -> Void
    ) async throws -> Snapshot {
        try await table.updateStatus(id, change: change)
    }

    /// Marks a snapshot as to be deleted, with its operation, in one transaction; `node` stands in where no record says
    /// where it lies. Errors: ``ErrorCode/conflict`` while it is being taken or is needed.
    ///
    /// - Parameter isExpired: See ``SnapshotSpec/expired``.
    package func requestRemoval(
        _ id: SnapshotID, node: NodeID, requestID: String, disposal: Disposal = .keep, isExpired: Bool = false
    ) async throws -> (snapshot: Snapshot, operation: Operation) {
        if let snapshot = try await ifFound({ try await get(id) }), !snapshot.spec.deleting {
            try await checkUnused(snapshot)
        }
        let kind = OperationKind.deleteSnapshot
        let made = try await table.requestChange(
            kind, on: id, node: { $0.node ?? node }, requestID: requestID,
            digest: RecordCoding.digest([kind.rawValue, id.description].map { Array($0.utf8) })
        ) { loaded in
            guard !loaded.status.state.isAwaited else {
                throw CoveyError(
                    .conflict, "snapshot \(loaded.record.name) is being taken",
                    remedy: "wait until it is ready, or cancel it: covey operation cancel",
                    resource: ResourceReference("snapshot", loaded.record.name))
            }
            if !loaded.record.spec.deleting { loaded.record.spec.expired = isExpired }
            let pending = loaded.record.spec.deleting ? loaded.record.spec.removal : nil
            loaded.record.spec.removal = Removal(disposal, after: pending)
            loaded.record.spec.deleting = true
        }
        return (made.resource, made.operation)
    }

    /// Takes back the removal that `snapshot` shows, unless it has been requested again since.
    package func refuseRemoval(of snapshot: Snapshot, because error: CoveyError) async throws {
        try await table.rewriteSpec(snapshot.metadata.id) { loaded in
            guard loaded.record.generation == snapshot.metadata.generation else { return }
            loaded.record.spec.deleting = false
            loaded.record.spec.removal = (snapshot.spec.removal ?? Removal(.keep)).refused(error, at: core.now())
        }
    }

    /// Errors: ``ErrorCode/conflict`` if a pool or an unfinished task needs a snapshot or one of its replicas.
    package func checkUnused(_ snapshot: Snapshot, replicas: [Snapshot] = []) async throws {
        let copies = [snapshot] + replicas
        let pools = try await ResourceTable<Pool>(core: core).list(nil).items
        if let pool = pools.first(where: { copies.map(\.metadata.id).contains($0.spec.snapshot) }) {
            throw CoveyError(
                .conflict, "pool \(pool.metadata.name) uses snapshot \(snapshot.metadata.name)",
                remedy: "covey pool rm \(pool.metadata.name)",
                resource: ResourceReference("snapshot", snapshot.metadata.name))
        }
        for copy in copies { try await Tasks(core: core).checkUnused(copy.metadata, kind: "snapshot") }
    }

    /// Removes all keys of a snapshot in one transaction; idempotent.
    package func remove(_ id: SnapshotID) async throws { try await table.remove(id) }

    /// The name that was asked for, or the machine's with a number. Errors: ``ErrorCode/conflict`` for one that is taken.
    private func freeName(_ wished: String?, of machine: String, _ tenant: String) async throws -> String {
        let prefix = KeySpace.name(Snapshot.kind, tenant, wished ?? machine)
        let taken = Set(try await core.store.list(prefix).entries.map { KeySpace.last($0.key) })
        guard let wished else { return try ForkNames(count: 1, wished: nil).names(of: machine, taken: taken)[0] }
        if taken.contains(wished) { throw table.nameTaken(wished) }
        return wished
    }
}

extension Repositories {
    /// What a machine that begins with a snapshot is to be, on the networks that go by those names now.
    package func content(of snapshot: Snapshot) async throws -> MachineSpec {
        var content = snapshot.spec.content
        let tenant = try Tenant(snapshot.metadata.tenant)
        let known = Set(try await networks.list(tenant).items.map(\.metadata.id))
        for index in content.networks.indices {
            if let id = content.networks[index].networkID, known.contains(id) { continue }
            let name = content.networks[index].network
            content.networks[index].networkID = try await networks.get(tenant, name).metadata.id
        }
        return content
    }
}

extension Snapshot {
    /// Errors: ``ErrorCode/conflict`` where nothing can begin with it.
    package func checkUsable() throws(CoveyError) {
        guard spec.deleting || status.state != .ready else { return }
        let state = spec.deleting ? ArtifactState.deleting : status.state
        throw CoveyError(
            .conflict, "snapshot \(metadata.name) is \(state.rawValue)",
            remedy: state.isAwaited ? "wait until it is ready" : nil,
            resource: ResourceReference("snapshot", metadata.name))
    }
}

extension VirtualMachine {
    /// Errors: ``ErrorCode/conflict`` where the memory of a snapshot knows a volume that the machine has no more.
    fileprivate func checkVolumes(of snapshot: Snapshot, cold: Bool) throws(CoveyError) {
        guard snapshot.status.memory != nil, !cold else { return }
        let own = Set(spec.volumes.compactMap(\.volumeID))
        for mount in snapshot.spec.content.volumes {
            guard let id = mount.volumeID, !own.contains(id) else { continue }
            throw CoveyError(
                .conflict, "vm \(metadata.name) no longer has volume \(mount.volume), which the snapshot needs",
                remedy:
                    "covey volume attach \(mount.volume) \(metadata.name):\(mount.path):ro, or restore it with --cold",
                resource: ResourceReference("volume", mount.volume))
        }
    }

    /// Errors: ``ErrorCode/conflict`` where it cannot be put back to a snapshot.
    fileprivate func checkRestorable() throws(CoveyError) {
        try checkIsNoReplica(remedy: "restore to a new VM with --as")
        let name = metadata.name
        let resource = ResourceReference("vm", name)
        guard !spec.deleting else { throw CoveyError(.conflict, "vm \(name) is being deleted", resource: resource) }
        guard status.phase == .stopped && spec.wanted == .stopped && !spec.sleeps || status.phase == .failed else {
            let state = spec.sleeps ? "asleep" : status.phase.rawValue
            throw CoveyError(
                .conflict, "vm \(name) is \(state), and would lose the data written since the snapshot",
                remedy: "stop it first (covey vm stop \(name)), or restore to a new VM with --as", resource: resource)
        }
        try require(.restore)
    }
}

extension Repositories { package var snapshots: Snapshots { Snapshots(core) } }
