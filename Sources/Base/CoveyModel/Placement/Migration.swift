/// How a running VM is moved to another node.
package enum MigrationMode: String, Codable, Sendable, CaseIterable {
    /// The least disruptive mode that the VM supports.
    case auto
    /// Its disks and memory are copied while it runs, and it pauses only for the last changes.
    case live
    /// Its memory is saved, transferred and restored.
    case suspend
    /// It is shut down, and boots on the other node.
    case cold
}

/// A request to move a VM.
package struct MigrationRequest: Hashable, Codable, Sendable {
    /// Identifies the request, and the copy of the VM's files.
    package var id: String
    /// The VM. Copies inherit a spec, and must not act on its request.
    package var machine: MachineID
    /// The node that gets it.
    package var target: NodeID
    /// Whether a running VM keeps its memory.
    package var keepsMemory: Bool
    /// Whether a running VM is copied while it runs.
    @FalseWhenAbsent package var isLive: Bool = false

    /// Creates a request.
    package init(
        _ machine: MachineID, to target: NodeID, mode: MigrationMode, id: UInt64 = .random(in: .min ... .max)
    ) {
        self.id = String(id, radix: 16)
        self.machine = machine
        self.target = target
        keepsMemory = mode != .cold
        isLive = mode == .live
    }
}

/// How a ``MigrationRequest`` ended.
package struct MigrationOutcome: Hashable, Codable, Sendable {
    /// The request's id.
    package var id: String
    /// Why the VM stayed; nil if it moved.
    package var error: CoveyError?

    /// Creates an outcome.
    package init(_ request: MigrationRequest, error: CoveyError? = nil) {
        id = request.id
        self.error = error
    }
}

/// A VM's latest change of node. Files of the VM that a node has from before it are superseded.
package struct MachineMove: Hashable, Codable, Sendable {
    /// Counts the VM's moves from 1.
    package var number: Int64
    /// When it happened.
    package var at: Timestamp
    /// Whether the new node has a copy of its disks. Otherwise it starts from its image.
    package var hasCopy: Bool
    /// Whether that copy has only its volumes, so that its root disk starts from its image.
    @FalseWhenAbsent package var lacksRootDisk = false
    /// The volumes that moved with it.
    package var volumes: [VolumeID]
    /// The run that took over from the one before it; nil unless the move was live.
    package var run: Int64?

    /// The next move of a VM.
    package init(of machine: VirtualMachine, at: Timestamp, hasCopy: Bool, run: Int64? = nil) {
        number = (machine.status.move?.number ?? 0) + 1
        self.at = at
        self.hasCopy = hasCopy
        volumes = machine.spec.volumeIDs
        self.run = run
    }

    /// A move that a restore has found.
    package init(number: Int64, at: Timestamp, hasCopy: Bool, volumes: [VolumeID] = [], run: Int64? = nil) {
        self.number = number
        self.at = at
        self.hasCopy = hasCopy
        self.volumes = volumes
        self.run = run
    }
}

/// What a drain reports about one VM, or other data.
package struct DrainStep: Hashable, Codable, Sendable {
    /// The name of a ``DataKind``; nil for a VM.
    package var kind: String?
    /// Its name. A replica has that of its VM.
    package var vm: String
    /// Its tenant.
    package var tenant: String
    /// The node that it moves to; nil if it cannot move.
    package var node: String?
    /// The node that it leaves in a rebalance.
    package var source: String?
    /// Whether it has arrived there.
    package var moved = false
    /// Why it stays.
    package var error: CoveyError?

    /// A step for a VM that has no target yet.
    package init(vm: String, tenant: String) { (self.vm, self.tenant) = (vm, tenant) }
}

extension VirtualMachine {
    /// The migration that has been requested and has not ended.
    package var pendingMigration: MigrationRequest? {
        spec.migration.flatMap { $0.machine == metadata.id && $0.id != status.migrated?.id ? $0 : nil }
    }

    /// Why it cannot be migrated live; nil if it can.
    package var obstacleToLiveMigration: String? {
        if status.phase != .running || spec.wanted != .running { return "it is not running" }
        if let driver = status.driver, driver != .qemu { return "the \(driver.rawValue) driver cannot do that" }
        if status.needsIdentity { return "it is a copy that is still starting" }
        if status.accel == .tcg, status.shape?.padsMemory != true {
            return "it is emulated, and was booted by an older version"
        }
        return nil
    }

    /// Errors: ``ErrorCode/conflict`` if its own state keeps it on its node.
    package func checkMovable() throws(CoveyError) {
        func refusal(_ reason: String, _ remedy: String?) -> CoveyError {
            CoveyError(
                .conflict, "vm \(metadata.name) cannot move: \(reason)", remedy: remedy,
                resource: ResourceReference("vm", metadata.name))
        }
        if spec.deleting { throw refusal("it is being deleted", nil) }
        if !spec.shares.isEmpty { throw refusal("it shares a directory of its host", "create it on the other node") }
        if let shared = status.sharedKernel { throw refusal(shared.message, "stop these containers first") }
        if spec.kernelSharing?.targets.isEmpty == false {
            throw refusal("it joins a namespace of another container", "remove it, and create it again after the move")
        }
        if spec.pool != nil { throw refusal("it waits in a pool", "create the pool on the other node") }
        if spec.task != nil { throw refusal("it runs a task", "wait: it is deleted when the task's attempt ends") }
        if spec.hold != nil { throw refusal("its host is shutting down", "start the VM first") }
        try require(.migration, refusal: "cannot move")
    }
}
