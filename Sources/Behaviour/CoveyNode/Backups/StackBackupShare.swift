internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Backs up this node's VMs and volumes of a stack. The nodes meet through the stages of their operations.
struct StackBackupShare: Sendable {
    /// How long it waits for nodes that are still copying directories, or the disks of stopped VMs.
    private static let readyLimit = Duration.seconds(12 * 3600)
    private static let pollInterval = Duration.seconds(2)

    let operation: Operation
    let request: StackBackupRequest
    let share: StackBackupRequest.Share
    let services: NodeServices
    let writer: BackupWriter
    let uploads: Turns<String>

    private var node: NodeContext { services.node }
    private var repositories: Repositories { services.host.repositories }

    func run() async throws {
        let tenant = operation.metadata.tenant
        let access = try await writer.access(to: request.store, in: Tenant(tenant))
        var machines: [VirtualMachine] = []
        for id in share.machines.keys.compactMap({ MachineID($0) }).sorted() {
            machines.append(try await services.machines.writer(id).load())
        }
        // A leader of an earlier release sends no scope, and would not report what is lacking.
        let scope: BackupScope =
            request.scope ?? BackupScope(exclude: machines.flatMap(\.spec.shares).map(\.plainHostPath))
        try await DirectoryCopies.with(of: machines, scope, for: access.store.spec.location, services) {
            try await store(machines.map(\.metadata.id), with: $0, in: access)
        }
    }

    private func store(_ machines: [MachineID], with directories: DirectoryCopies, in access: BackupAccess) async throws
    {
        let tenant = operation.metadata.tenant
        let group = GroupCopy(
            copies: services.diskCopies, machines: machines,
            volumes: share.volumes.keys.compactMap { VolumeID($0) }, meet: meet, whilePaused: directories.fix)
        try await group.withCopies { copies in
            try node.faults.reach("backup.copied")
            guard Set(copies.machines.flatMap(\.volumes.keys)) == share.mounted else {
                throw CoveyError(.conflict, "a VM of the stack has changed its volumes meanwhile", remedy: "try again")
            }
            try await uploads.run(tenant) {
                for disks in copies.machines {
                    guard let id = share.machines["\(disks.machine.metadata.id)"] else { continue }
                    try await writer.upload(
                        disks, directories.result(for: disks.machine), as: id, stack: request.whole.with(.machine),
                        to: access)
                }
                for (volume, path) in copies.volumes {
                    guard let id = share.volumes["\(volume)"] else { continue }
                    try await writer.upload(
                        [(BackupArchive.volume(0), path)], as: id, of: request.whole, takenAt: copies.takenAt,
                        to: access)
                }
            }
        }
    }

    @Sendable private func meet(_ step: GroupPause.Step) async throws {
        try await NodeMeeting(operation: operation, peers: share.peers, operations: repositories.operations)
            .meet(at: step.rawValue, watch: watchLeader)
    }

    /// Returns only by throwing. A leader that is present cancels this share if another node falls silent.
    @Sendable private func watchLeader() async throws {
        let deadline = node.clock.uptime() + Self.readyLimit
        while node.clock.uptime() < deadline {
            try await node.clock.sleep(Self.pollInterval)
            guard try await repositories.nodes.present().union([node.id]).contains(share.leader) else {
                throw CoveyError(.failure, "the node that leads the backup sends no heartbeats")
            }
        }
        throw CoveyError(.deadline, "the other nodes were not ready for the backup within \(Self.readyLimit.text)")
    }
}
