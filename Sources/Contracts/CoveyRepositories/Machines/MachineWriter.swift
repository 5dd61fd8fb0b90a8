package import CoveyModel

/// Writes everything that a node stores about one VM.
///
/// Each transaction compares the node's epoch, and that the VM is still bound to the node. Otherwise it writes nothing
/// and throws ``MachineRebound``. Events are part of the transaction that causes them.
package struct MachineWriter: Sendable {
    private let id: MachineID
    private let node: NodeID
    private let unfenced: RepositoryCore
    private let fenced: RepositoryCore
    /// Its writes drop the kept record.
    private let core: RepositoryCore
    private let kept = KeptRecord()

    fileprivate init(_ id: MachineID, on node: NodeID, _ core: RepositoryCore) {
        self.id = id
        self.node = node
        unfenced = core
        let fence = BindingFence(store: core.store, machine: id, node: node, epoch: core.epochs.compare(node))
        fenced = core.intercepting { try await fence.transact($0) }
        self.core = core.intercepting { [kept] in
            defer { kept.drop() }
            return try await fence.transact($0)
        }
    }

    /// Operations, fenced by this VM's binding.
    package var operations: Operations { Operations(core) }
    /// The same for changes that a power cut may undo.
    package var operationProgress: Operations { Operations(fenced.forProgress) }
    /// Snapshots, fenced by this VM's binding.
    package var snapshots: Snapshots { Snapshots(core) }
    /// Volumes, fenced by this VM's binding.
    package var volumes: Volumes { Volumes(core) }

    /// Moves, fenced by this VM's binding.
    package var moves: Moves { Moves(core: core) }

    /// The VM's record. Errors: ``ErrorCode/notFound``, ``ErrorCode/corrupt``, ``MachineRebound``.
    package func load() async throws -> VirtualMachine {
        try await kept.replace(on: node) {
            let (loaded, others) = try await Machines(core).table.load(id, with: [KeySpace.binding(node, id)])
            guard others[0] != nil else { throw MachineRebound(machine: id, node: node) }
            return loaded.resource
        }
    }

    /// The record as it was last read or written since ``expire()``, or else as ``load()``.
    package func current() async throws -> VirtualMachine {
        if let machine = kept.machine { machine } else { try await load() }
    }

    /// Notes that others may have changed the record.
    package func expire() { kept.drop() }

    /// See ``Runs/begin(_:expected:slots:keeping:)``.
    package func beginRun(slots: Int, keeping devices: (volumes: [VolumeID], shape: MachineShape)?) async throws -> (
        machine: VirtualMachine, run: Run
    ) {
        try await core.speculate { try await Runs($0).begin(id, slots: slots, keeping: devices) }
    }

    /// See ``Runs/markRunning(_:generation:change:)``.
    package func markRunning(_ generation: Int64, change: @Sendable (inout MachineStatus) throws -> Void) async throws {
        _ = try await core.speculate { try await Runs($0).markRunning(id, generation: generation, change: change) }
    }

    /// What is left of a tenant's storage quota; nil is unlimited.
    package func storageAllowance(of tenant: String) async throws -> StorageAllowance? {
        try await Tenants(core: core).storageAllowance(of: tenant)
    }

    /// The VM's uid slot on the node.
    package func uidSlot() async throws -> Int { try await Machines(core).uidSlot(id) }

    /// Changes the status. `change` must be idempotent: it may be called several times.
    @discardableResult
    package func updateStatus(_ change: @Sendable (inout MachineStatus) throws -> Void) async throws -> VirtualMachine {
        try await kept.replace(on: node) { try await Machines(fenced).updateStatus(id, change: change) }
    }

    /// As ``updateStatus(_:)``, for a change that a power cut may undo: see ``Transaction/isProgress``.
    ///
    /// No caller may be told that something is done, and no data may be destroyed, because of such a change alone.
    @discardableResult
    package func recordProgress(_ change: @Sendable (inout MachineStatus) throws -> Void) async throws -> VirtualMachine
    {
        try await kept.replace(on: node) { try await Machines(fenced.forProgress).updateStatus(id, change: change) }
    }

    /// Changes the spec. `change` may be called several times.
    package func updateSpec(_ change: @Sendable (inout MachineSpec) throws -> Void) async throws {
        _ = try await kept.replace(on: node) {
            try await fenced.speculate { try await Machines($0).updateSpec(id, change: change).machine }
        }
    }

    /// Reserves the CPUs and memory for a start. If the node lacks them or the VM was preempted, it queues the VM for the
    /// placement controller and returns false.
    package func reserve() async throws -> Bool { try await Reservations(core: core).admit(id, on: node) }

    /// Brings the reservation in line with the spec, and releases CPUs and memory if `isAtRest` says so.
    package func updateReservation(isAtRest: @Sendable (VirtualMachine) -> Bool) async throws {
        try await Reservations(core: core.forProgress).update(id, on: node, isAtRest: isAtRest)
    }

    /// Tells the other nodes the VM's name and addresses.
    package func publish(_ endpoint: Endpoint) async throws { try await Endpoints(core: core).publish(endpoint) }

    /// Tells all nodes whether the VM, as it is stored, takes the connections of its cluster ports.
    package func publishBackend() async throws { try await ClusterPortClaims(core: core).report(load(), on: node) }

    /// Creates a copy of this VM on the same node; idempotent for one request and name.
    package func createCopy(
        of source: VirtualMachine, named name: String, for request: ForkRequest, volumes: [VolumeMount] = []
    ) async throws -> (machine: VirtualMachine, operation: Operation) {
        var spec = MachineSpec.fork(of: source, request)
        spec.volumes += volumes
        // A request id has no room for the longest names.
        let key = name.utf8.count < 64 ? name : RecordCoding.digest([Array(name.utf8)])
        return try await Machines(core).create(
            try Tenant(source.metadata.tenant), name: name, labels: source.metadata.copiedLabels.hiddenFromDiscovery,
            spec: spec, node: node, ttl: request.ttlMilliseconds.map { .milliseconds($0) },
            requestID: "fork-\(request.template)-\(key)")
    }

    /// Finishes and removes the node's record of a run; idempotent.
    ///
    /// This write alone is not fenced: the key belongs to the node, which must be able to clean up after losing the VM.
    package func removeRun(_ generation: Int64) async throws {
        try await unfenced.forProgress.speculate {
            try await Runs($0).forget(node, id, generation: generation, finishes: true)
        }
    }

    /// Stores that the VM's task is about to start its command; idempotent. Returns when that was first stored.
    package func start(_ assignment: TaskAssignment) async throws -> Timestamp {
        try await fenced.speculate { try await TaskAttempts(core: $0).start(assignment, on: node) }
    }

    /// Deletes a volume that was created for this VM or its forks, unless it is gone or needed.
    package func discard(volume: VolumeID) async throws {
        do {
            _ = try await Volumes(unfenced).requestRemoval(
                volume, because: .finished, node: node, requestID: "discard-\(volume)")
        } catch let error as CoveyError where error.code == .conflict || error.code == .notFound { return }
    }

    /// Removes the VM's record, and gives its task's attempt a result; idempotent.
    package func remove(result: AttemptResult? = nil) async throws {
        try await core.speculate { try await Machines($0).remove(id, result: result) }
    }
}

extension Machines {
    /// The writer that `node` uses for a VM.
    package func writer(for id: MachineID, on node: NodeID) -> MachineWriter { MachineWriter(id, on: node, core) }
}
