internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// Copies this node's VMs and volumes of a stack at one instant, and gives them to their copies (ADR 98).
///
/// A ``CaptureJob`` copies each VM that keeps its memory, and one ``GroupCopy`` the rest.
struct StackForkCopy: Sendable {
    /// How long it waits for nodes that are still copying the disks of stopped VMs.
    private static let readyLimit = Duration.seconds(3600)
    /// How long all VMs may take to be paused. Firecracker writes their memory first.
    private static let pauseLimit = Duration.seconds(60)
    private static let pollInterval = Duration.milliseconds(20)

    let operation: Operation
    let share: StackForkShare
    let services: NodeServices

    private var node: NodeContext { services.node }
    private var repositories: Repositories { services.host.repositories }
    private var forked: [StackForkShare.Machine] { share.machines.filter { $0.template != nil } }

    func run() async throws {
        var written: [MachineID: [StackForkShare.Disk]] = [:]
        for member in forked {
            let ids = try await services.machines.get(member.original).spec.writableVolumes.map(\.volumeID)
            written[member.original] = share.volumes.filter { ids.contains($0.original) }
        }
        let rest = share.volumes.filter { !written.values.joined().contains($0) }
        let joint = JointCapture { [written] id in
            for disk in written[id] ?? [] { try await copyPaused(disk) }
        }
        let requested = AsyncStream.makeStream(of: Void.self)
        try await services.jointCaptures.with(joint, for: forked.compactMap(\.template)) {
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    try await copyDisks(and: rest) { step in
                        if step == .ready { try await requestCaptures(requested.continuation) }
                        try await meet(step, joint)
                    }
                }
                group.addTask {
                    for await _ in requested.stream {}
                    try await waitForCaptures()
                }
                for try await _ in group {}
            }
        }
        try node.faults.reach("stack-fork.copied")
    }

    private func meet(_ step: GroupPause.Step, _ joint: JointCapture) async throws {
        try await joint.wait(for: Set(forked.map(\.original)), at: step, within: DiskCopies.patience)
        try await meet(at: step.rawValue)
        joint.open(step)
        try node.faults.reach("stack-fork.\(step.rawValue)")
    }

    private func meet(at stage: String) async throws {
        try await NodeMeeting(operation: operation, peers: share.peers, operations: repositories.operations)
            .meet(at: stage) { [node] in
                try await node.clock.sleep(Self.readyLimit)
                throw CoveyError(
                    .deadline, "the other nodes were not ready for the fork within \(Self.readyLimit.text)")
            }
    }

    // MARK: Memory

    /// A capture has a short deadline, so none begins while a node is still copying stopped VMs.
    private func requestCaptures(_ done: AsyncStream<Void>.Continuation) async throws {
        try await meet(at: "prepared")
        for member in forked {
            guard let template = member.template else { continue }
            let original = try await waitUntilForkable(member.original)
            var origin = MachineOrigin(machine: member.original, name: original.metadata.name, template: template)
            origin.peers = share.addresses
            try await services.machines.writer(member.copy).updateSpec { [origin] in $0.origin = origin }
            var request = ForkRequest(template: template, names: [])
            request.stackCopy = member.copy
            try await services.machines.writer(member.original).updateSpec { [request] spec in
                guard spec.fork == original.spec.fork || spec.fork == request else {
                    throw CoveyError(
                        .conflict, "vm \(original.metadata.name) is already being forked", remedy: "try again",
                        retryable: true)
                }
                spec.fork = request
            }
        }
        done.finish()
    }

    private func waitUntilForkable(_ id: MachineID) async throws -> VirtualMachine {
        let deadline = node.clock.uptime() + DiskCopies.patience
        while true {
            let machine = try await services.machines.writer(id).load()
            if machine.spec.sleeps { try await services.sleep.wake(machine) } else { try checkRuns(machine) }
            if machine.isSteady, node.leases.allows(.capture, on: .root(id)) { return machine }
            try await services.diskCopies.wait(for: machine, until: deadline)
        }
    }

    /// Returns when the templates are stored. Each capture has its own deadline.
    private func waitForCaptures() async throws {
        var open = forked
        while !open.isEmpty {
            try await node.clock.sleep(Self.pollInterval)
            for member in open {
                let machine = try await services.machines.writer(member.original).load()
                if machine.status.forking == member.template {
                    open.removeAll { $0 == member }
                } else if machine.pendingFork?.template != member.template {
                    let error = machine.status.forked?.error ?? CoveyError(.cancelled, "its capture was cancelled")
                    throw error.with(context: "vm \(machine.metadata.name) cannot be forked")
                } else {
                    try checkRuns(machine)
                }
            }
        }
    }

    private func checkRuns(_ machine: VirtualMachine) throws(CoveyError) {
        guard !machine.isRunningOrStarting || machine.spec.deleting else { return }
        throw CoveyError(
            .conflict, "vm \(machine.metadata.name) was stopped or paused during the fork", remedy: "try again")
    }

    private func copyPaused(_ disk: StackForkShare.Disk) async throws {
        let name = try await repositories.volumes.get(disk.original).metadata.name
        let lease = try node.leases.acquireForReading([disk.original: name])
        defer { lease.release() }
        try await fill(disk.copy) { _ = try await $0.copy(disk.original, to: disk.copy) { _, _, _, _ in } }
    }

    // MARK: Disks

    private func copyDisks(
        and volumes: [StackForkShare.Disk], meet: @escaping @Sendable (GroupPause.Step) async throws -> Void
    ) async throws {
        let booted = share.machines.filter { $0.template == nil }
        var group = GroupCopy(
            copies: services.diskCopies, machines: booted.map(\.original), volumes: volumes.map(\.original), meet: meet)
        group.isLimitedToVolumes = true
        group.pauseLimit = Self.pauseLimit
        try await group.withCopies { copies in
            for disk in volumes {
                guard let file = copies.volumes[disk.original] else { continue }
                try await fill(disk.copy) { try await $0.install(file, as: disk.copy) }
            }
            for disks in copies.machines {
                let original = disks.machine.metadata.id
                guard let file = disks.root, let copy = booted.first(where: { $0.original == original })?.copy else {
                    continue
                }
                try await BackupReader(services).installRootDisk(file, of: copy, original: original)
                try await services.machines.writer(copy).updateStatus { $0.needsIdentity = true }
            }
        }
    }

    /// Makes the file of a volume whose record exists.
    private func fill(_ id: VolumeID, by make: (any VolumeLibrary) async throws -> Void) async throws {
        let library = services.host.volumes
        try await UndoList.undoingOnFailure { undo in
            // The record may have been removed before the file existed.
            undo.add { try await node.gate.discard(.volume(id, nil), because: .incomplete) }
            try await make(library)
            let stored = try await library.volume(id)
            let volume = try await repositories.volumes.updateStatus(id) { $0.becomeReady(stored) }
            if volume.spec.deleting { throw JointCaptures.failure }
        }
    }
}
