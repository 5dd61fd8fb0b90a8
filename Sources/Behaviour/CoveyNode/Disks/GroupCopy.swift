internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM

/// Copies the disks of several VMs of this node, and further volumes, as they are at one instant.
struct GroupCopy: Sendable {
    struct Copies: Sendable {
        var takenAt: Timestamp
        var machines: [CopiedDisks] = []
        /// Those of the VMs, and the further ones.
        var volumes: [VolumeID: String] = [:]
    }

    /// All VMs, each leased so that it keeps running or stays stopped.
    private struct Claims {
        var running: [RunningGuest] = []
        var stopped: [(machine: VirtualMachine, lease: DiskLeases.Lease)] = []
    }

    let copies: DiskCopies
    let machines: [MachineID]
    let volumes: [VolumeID]
    /// Returns when the other nodes have come as far.
    let meet: @Sendable (GroupPause.Step) async throws -> Void
    /// Whether the VMs' volumes are left out unless they are among ``volumes``.
    var isLimitedToVolumes = false
    /// See ``GroupPause/limit``.
    var pauseLimit = GroupPause.usualLimit
    /// See ``GroupPause/whilePaused``.
    var whilePaused: @Sendable () async throws -> Void = {}

    private var node: NodeContext { copies.node }
    private var idle: IdleDisks { copies.idle }

    /// Gives `body` the copies, and then removes them. Errors: ``MachineRebound`` if a VM is on another node.
    func withCopies(_ body: (Copies) async throws -> Void) async throws {
        let owners = machines + volumes.map { MachineID(high: $0.high, low: $0.low) }
        let directories = Dictionary(owners.map { ($0, copies.newDirectory(for: $0)) }) { first, _ in first }
        do {
            try await node.pool.run { for directory in directories.values { try makeFolder(directory) } }
            try await body(try await copies.turns.run(all: Set(machines)) { try await copy(to: directories) })
        } catch let error where !(error is FaultInjected) {
            for directory in directories.values { try await Task { try await copies.remove(directory) }.value }
            throw error
        }
        for directory in directories.values { try await copies.remove(directory) }
    }

    private func copy(to directories: [MachineID: String]) async throws -> Copies {
        let claims = try await claimAll()
        var result = Copies(takenAt: node.clock.now())
        for machine in claims.running.map(\.machine) + claims.stopped.map(\.machine) {
            var disks = CopiedDisks(of: machine, .all, in: directories[machine.metadata.id] ?? "", at: result.takenAt)
            if isLimitedToVolumes { disks.volumes = disks.volumes.filter { volumes.contains($0.key) } }
            // A volume that several have is copied once.
            result.volumes.merge(disks.volumes) { first, _ in first }
            disks.volumes = result.volumes.filter { disks.volumes[$0.key] != nil }
            result.machines.append(disks)
        }
        for id in volumes where result.volumes[id] == nil {
            result.volumes[id] = "\(directories[MachineID(high: id.high, low: id.low)] ?? "")/\(id)"
        }
        try await idle.requireRoom(for: result.machines, and: volumes, in: node.layout.diskCopies)

        var unwritten = result.volumes
        var work: [(guest: RunningGuest, disks: [DiskCopy])] = []
        for (guest, disks) in zip(claims.running, result.machines) {
            let written = unwritten.filter { guest.writtenVolumes.contains($0.key) }
            for id in written.keys { unwritten[id] = nil }
            work.append((guest, try await copies.plan(root: disks.root, volumes: written)))
        }
        // Nothing starts to write to them before the instant.
        let lease = try? node.leases.acquire(unwritten.keys.map { .volume($0) }, for: .idleCopy)
        let stopped = Set(claims.stopped.map(\.machine.metadata.id))
        guard let lease, try await idle.copy(unwritten, heldBack: stopped, progress: { _, _ in }) else {
            throw CoveyError(.conflict, "covey cp is using a volume of the stack", remedy: "try again", retryable: true)
        }
        for disks in result.machines.dropFirst(claims.running.count) {
            guard let path = disks.root else { continue }
            try await idle.flatten(node.layout.disk(disks.machine.metadata.id), of: disks.machine, to: path)
            // A deletion that began meanwhile may have taken files away.
            try await copies.machines.get(disks.machine.metadata.id).checkBackup()
        }

        let idleLeases = claims.stopped.map(\.lease) + [lease]
        result.takenAt = try await GroupPause(copies: copies, limit: pauseLimit, meet: meet, whilePaused: whilePaused)
            .copy(work) {
                for lease in idleLeases { lease.release() }
            }
        for guest in claims.running { guest.lease.release() }
        for index in result.machines.indices { result.machines[index].takenAt = result.takenAt }
        return result
    }

    /// It holds no lease while it waits for a busy VM, which may be waiting for another.
    private func claimAll() async throws -> Claims {
        let deadline = node.clock.uptime() + DiskCopies.patience
        while true {
            var claims = Claims()
            var busy: VirtualMachine?
            for id in machines where busy == nil {
                let machine = try await copies.machines.writer(id).load()
                try machine.checkBackup()
                if machine.status.phase.holdsNothing, let stopped = try await idle.claim(id) {
                    claims.stopped.append(stopped)
                } else if let guest = try await copies.claim(id) {
                    claims.running.append(guest)
                } else {
                    busy = machine
                }
            }
            guard let busy else { return claims }
            for lease in claims.running.map(\.lease) + claims.stopped.map(\.lease) { lease.release() }
            try await copies.wait(for: busy, until: deadline)
        }
    }
}
