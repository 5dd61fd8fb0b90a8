internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Which of a VM's disks are copied.
enum DiskSelection: Hashable, Sendable {
    /// The root disk and every volume.
    case all
    case volume(VolumeID)
}

/// Sparse raw files with a VM's disks at one instant. They are not synced.
struct CopiedDisks: Sendable {
    /// The VM at that instant.
    var machine: VirtualMachine
    var takenAt: Timestamp
    /// Nil unless all disks were selected.
    var root: String?
    var volumes: [VolumeID: String]
}

/// A running VM that is leased for a copy of its disks.
struct RunningGuest: Sendable {
    let machine: VirtualMachine
    let run: ActiveRun
    let lease: DiskLeases.Lease

    /// The volumes that its VMM has open for writing.
    var writtenVolumes: [VolumeID] {
        machine.spec.volumes.filter { !$0.readOnly }.compactMap(\.volumeID).filter(machine.status.volumes.contains)
    }
}

/// Copies the disks of a VM as they are at one instant. A running guest is flushed, and is paused only if its VMM
/// cannot copy.
final class DiskCopies: Sendable {
    typealias Progress = @Sendable (_ done: Int64, _ total: Int64) -> Void

    /// What the last daemon left of a VM's copies. Its VMM may still be copying.
    struct Interrupted: Sendable {
        fileprivate let machine: MachineID
        fileprivate let directories: [String]
        fileprivate let lease: DiskLeases.Lease
    }

    /// How long a copy waits for a VM that is starting, stopping, being saved or moving.
    static let patience = Duration.seconds(600)
    private static let flushLimit = Duration.seconds(60)
    private static let pollInterval = Duration.milliseconds(250)

    let node: NodeContext
    let machines: NodeMachines
    let idle: IdleDisks
    let turns = Turns<MachineID>()
    private let workers = CallbackSlot<@Sendable (MachineID) -> MachineContext?>()

    init(_ node: NodeContext, machines: NodeMachines, idle: IdleDisks) {
        self.node = node
        self.machines = machines
        self.idle = idle
    }

    func findWorkers(by lookup: @escaping @Sendable (MachineID) -> MachineContext?) { workers.set(lookup) }

    /// Gives `body` the copies, and then removes them.
    ///
    /// - Parameter progress: Gets the position in the disks, holes included.
    /// - Throws: ``MachineRebound`` if the VM is on another node; ``ErrorCode/exhausted`` without room for the copies.
    func withCopies<T>(
        of id: MachineID, _ selection: DiskSelection, progress: @escaping Progress,
        _ body: (CopiedDisks) async throws -> T
    ) async throws -> T {
        let directory = newDirectory(for: id)
        let result: T
        do {
            let copies = try await turns.run(id) { try await copy(id, selection, to: directory, progress) }
            result = try await body(copies)
        } catch let error where !(error is FaultInjected) {
            try await remove(directory)
            throw error
        }
        try await remove(directory)
        return result
    }

    /// Its name tells the next daemon whose VMM may still be copying.
    func newDirectory(for id: MachineID) -> String {
        "\(node.layout.diskCopies)/\(id).\(UInt64.random(in: .min ... .max))"
    }

    /// Leases the disks whose copies the last daemon left. It must precede all workers.
    func open() async throws -> [Interrupted] {
        let parent = node.layout.diskCopies
        var left: [MachineID: [String]] = [:]
        for name in try await node.pool.run({ try listFolder(parent) }) {
            if let id = MachineID(String(name.prefix(36))) { left[id, default: []].append("\(parent)/\(name)") }
        }
        return try left.map { id, directories in
            Interrupted(
                machine: id, directories: directories, lease: try node.leases.acquire([.root(id)], for: .liveCopy))
        }
    }

    /// Ends the jobs that those copies have left in VMMs, and removes their files.
    func cleanUp(after interrupted: [Interrupted]) async throws {
        for copy in interrupted {
            let id = copy.machine
            do {
                try await turns.run(id) {
                    defer { copy.lease.release() }
                    try await abortCopy(of: id)
                }
                for directory in copy.directories { try await remove(directory) }
            } catch let error where !(error is CancellationError) {
                node.logger.warning("cannot clean up a disk copy", metadata: ["vm": "\(id)", "error": "\(error)"])
            }
        }
    }

    private func abortCopy(of id: MachineID) async throws {
        let machine = try await node.overOutages { try await ifFound { try await machines.get(id) } }
        let deadline = node.clock.uptime() + Self.patience
        // The agent creates its workers when it has listed its VMs.
        while machine?.status.node == node.id, node.clock.uptime() < deadline,
            workers.callback?(id)?.slot.state.hasTriedRecovery != true
        {
            try await node.clock.sleep(Self.pollInterval)
        }
        try await (workers.callback?(id)?.run?.vmm as? any BackupVMM)?.abortCopy()
    }

    private func copy(
        _ id: MachineID, _ selection: DiskSelection, to directory: String, _ progress: @escaping Progress
    ) async throws -> CopiedDisks {
        let deadline = node.clock.uptime() + Self.patience
        try await node.pool.run { try makeFolder(directory) }
        while true {
            let machine = try await machines.writer(id).load()
            try machine.checkBackup()
            let copies =
                machine.status.phase.holdsNothing
                ? try await idle.copy(id, selection, to: directory, progress)
                : try await copyRunning(id, selection, to: directory, progress)
            if let copies { return copies }
            try await wait(for: machine, until: deadline)
        }
    }

    /// Pauses before the next attempt on a busy VM. Errors: ``ErrorCode/deadline``.
    func wait(for machine: VirtualMachine, until deadline: Duration) async throws {
        guard node.clock.uptime() < deadline else {
            let name = machine.metadata.name
            throw CoveyError(
                .deadline, "vm \(name) was busy for \(Self.patience.text), so its disks were not copied",
                remedy: "see what it is doing: covey vm explain \(name)", resource: ResourceReference("vm", name))
        }
        try await node.clock.sleep(Self.pollInterval)
    }

    /// Nil while the VM is busy.
    private func copyRunning(
        _ id: MachineID, _ selection: DiskSelection, to directory: String, _ progress: @escaping Progress
    ) async throws -> CopiedDisks? {
        guard let guest = try await claim(id) else { return nil }
        defer { guest.lease.release() }
        var copies = CopiedDisks(of: guest.machine, selection, in: directory, at: node.clock.now())
        let written = copies.volumes.filter { guest.writtenVolumes.contains($0.key) }
        let disks = try await plan(root: copies.root, volumes: written)
        // A write of the guest fails if the old content of its block cannot be saved first.
        try await idle.requireRoom(for: copies, in: directory)
        guard try await idle.copy(copies.volumes.filter { written[$0.key] == nil }, progress: { _, _ in }) else {
            return nil
        }
        await flush(guest)
        copies.takenAt = node.clock.now()
        if !disks.isEmpty { try await copy([(guest, disks)], pause: nil, progress) }
        return copies
    }

    /// Leases a running VM for a copy. Nil while it is busy.
    func claim(_ id: MachineID) async throws -> RunningGuest? {
        // A lease on a VM that is known to be busy could hold up what it is doing.
        guard try await machines.get(id).allowsLiveCopy else { return nil }
        guard let lease = try? node.leases.acquire([.root(id)], for: .liveCopy) else { return nil }
        let machine = try await machines.writer(id).load()
        guard machine.allowsLiveCopy, let run = run(of: id), run.generation == machine.status.runGeneration,
            !run.state.isSaving, !run.state.isGoingDown
        else { return nil }
        let name = machine.metadata.name
        guard run.vmm is any BackupVMM || run.vmm is any HoldingVMM else {
            throw CoveyError(
                .unsupported, "the \(run.vmm.handle.driver.rawValue) driver cannot copy the disks of a running VM",
                remedy: "stop it first: covey vm stop \(name)", resource: ResourceReference("vm", name))
        }
        return RunningGuest(machine: machine, run: run, lease: lease)
    }

    func context(of id: MachineID) -> MachineContext? { workers.callback?(id) }

    func run(of id: MachineID) -> ActiveRun? { context(of: id)?.run }

    /// What a VMM is to copy, given the paths of the copies.
    func plan(root: String?, volumes: [VolumeID: String]) async throws -> [DiskCopy] {
        var disks = root.map { [DiskCopy(serial: DiskPlan.rootSerial, to: $0)] } ?? []
        for (volume, path) in volumes {
            disks.append(DiskCopy(serial: volume.serial, rawFile: try await idle.volumes.volume(volume).path, to: path))
        }
        return disks
    }

    /// Has one VMM copy the disks of the guests that it runs.
    func copy(_ work: [(guest: RunningGuest, disks: [DiskCopy])], pause: CopyPause?, _ progress: @escaping Progress)
        async throws
    {
        guard let (guest, disks) = work.first else { return }
        let name = guest.machine.metadata.name
        do {
            if let kernel = guest.run.member?.kernel {
                let members = work.compactMap { guest, disks in guest.run.member.map { ($0.member, disks) } }
                try await kernel.copy(members, pause: pause, progress: progress)
            } else if work.count > 1 {
                throw CoveyError(.conflict, "it has left its shared kernel")
            } else if let vmm = guest.run.vmm as? any BackupVMM {
                try await vmm.copy(disks, pause: pause, progress: progress)
            } else if let vmm = guest.run.vmm as? any HoldingVMM {
                try await HeldDisks(idle: idle).copy(
                    disks, of: guest.machine, in: vmm, pause: pause, progress: progress
                ) {
                    guest.lease.release()
                }
            }
        } catch let error where !Task.isCancelled {
            if try await node.pool.run({ [node] in try freeSpace(in: node.layout.diskCopies) }) < .mebibytes(64) {
                throw CoveyError.diskFull("the disks of vm \(name) cannot be copied")
            }
            throw CoveyError(
                .failure, "the disks of vm \(name) cannot be copied", remedy: "check that it still runs, and try again",
                resource: ResourceReference("vm", name), cause: error)
        }
    }

    /// A guest that does not respond is copied as it is, like after a power cut, which keeps all that it has synced.
    func flush(_ guest: RunningGuest) async {
        let name = guest.machine.metadata.name
        guard !guest.run.state.isPaused else { return }
        do { try await guest.run.session?.flushIfSupported(within: Self.flushLimit) } catch {
            node.logger.warning("cannot flush a guest before a copy", metadata: ["vm": "\(name)", "error": "\(error)"])
        }
    }

    func remove(_ directory: String) async throws {
        // The copy of a held guest's root disk may have a device.
        try await idle.disks.release(at: "\(directory)/root")
        try await node.pool.run { @Sendable () throws in try removeTree(directory) }
    }
}

extension CopiedDisks {
    /// The paths of the copies that are to be made.
    init(of machine: VirtualMachine, _ selection: DiskSelection, in directory: String, at instant: Timestamp) {
        var ids = machine.spec.declaredVolumes.compactMap(\.volumeID)
        if case .volume(let id) = selection { ids = [id] }
        self.init(
            machine: machine, takenAt: instant, root: selection == .all ? "\(directory)/root" : nil,
            volumes: Dictionary(ids.map { ($0, "\(directory)/\($0)") }) { first, _ in first })
    }
}

extension VirtualMachine {
    fileprivate var allowsLiveCopy: Bool { [.running, .paused].contains(status.phase) && allows(.liveCopy) }
}
