internal import CoveyModel
internal import CoveyRepositories

/// What a stack's backup will have, and which node has each disk.
struct StackBackupPlan: Sendable {
    private(set) var manifest: StackManifest
    private(set) var shares: [(node: NodeID, id: OperationID, share: StackBackupRequest.Share)] = []
    let scope: BackupScope
    /// The members and volumes that are gone, or cannot be read.
    private var lacking: [BackupItem] = []

    /// Errors: ``ErrorCode/conflict`` while the stack is changing, and if none of its disks can be read.
    init(for request: StackBackupRequest, in tenant: Tenant, _ repositories: Repositories, leader: NodeID) async throws
    {
        let name: String = request.whole.name
        guard let record = try await repositories.stacks.record(tenant, name) else {
            throw CoveyError.notFound("stack", name)
        }
        // A replacement may end or begin while the members are read.
        var replaced = try await repositories.successors.names(in: record)
        let members = try await repositories.stacks.members(tenant, name)
        replaced.formUnion(try await repositories.successors.names(in: record))
        if let machine = replaced.min() {
            throw CoveyError(
                .conflict, "vm \(machine) is being replaced", remedy: "try again when that has finished",
                retryable: true)
        }
        guard !members.isEmpty else { throw CoveyError.notFound("stack", name) }
        let present = try await repositories.nodes.present().union([leader])
        let newPart = { repositories.inventories.nextID(Backup.self) }
        manifest = StackManifest(record)
        manifest.services = members.services
        manifest.networks = members.networks
        let scope: BackupScope = BackupScope(
            request.scope, schedule: record.spec.backups, isScheduled: request.scheduled)
        let unreachable: [BackupItem] = members.unreachable(present: present)
        self.scope = scope
        manifest.scope = scope
        lacking = members.missing(by: record, except: scope) + unreachable.filter { !scope.exclude.contains($0.name) }
        lacking += members.unmountedDirectories(except: scope)
        var work: [NodeID: StackBackupRequest.Share] = [:]
        let empty = StackBackupRequest.Share(leader: leader, peers: [])

        let replicas = members.replicas.filter { $0.isWorthCopying(among: present) }
        for machine in members.machines + replicas {
            let part = machine.hasOwnDisk ? newPart() : nil
            let isReadable: Bool = machine.status.node.map(present.contains) == true
            if isReadable || part == nil { manifest.machines.append(.init(machine, part: part)) }
            if !isReadable, part != nil, machine.spec.service != nil {
                lacking += machine.spec.shares.filter(scope.covers).map {
                    BackupItem(
                        .directory, $0.plainHostPath, reason: "the node of a replica sends no heartbeats",
                        remedy: "bring its node back, or give it up with --exclude \($0.plainHostPath)")
                }
            }
            guard isReadable, let part, let node = machine.status.node else { continue }
            work[node, default: empty].machines["\(machine.metadata.id)"] = part
            work[node]?.mounted.formUnion(machine.spec.declaredVolumes.compactMap(\.volumeID))
        }
        let mounted = Set(
            manifest.machines.filter { $0.part != nil }.flatMap(\.resource.spec.declaredVolumes).map(\.volumeID))
        for volume in members.volumes {
            let part = mounted.contains(volume.metadata.id) ? nil : newPart()
            guard part == nil || !unreachable.contains(.volume, volume.metadata.name) else { continue }
            manifest.volumes.append(.init(volume, part: part))
            guard let part, let node = volume.status.node else { continue }
            work[node, default: empty].volumes["\(volume.metadata.id)"] = part
        }
        let held: StackManifest = manifest
        lacking.removeAll { $0.kind != .directory && held.has($0) }
        guard !work.isEmpty || lacking.isEmpty else {
            throw CoveyError(
                .conflict, "nothing of stack \(name) can be backed up: it lacks \(lacking.text)",
                remedy: "see covey cluster status, and try again", resource: ResourceReference("stack", name))
        }

        let peers = work.map { _ in repositories.inventories.nextID(Operation.self) }
        for (id, (node, planned)) in zip(peers, work.sorted { $0.key < $1.key }) {
            var share = planned
            share.peers = peers
            shares.append((node, id, share))
        }
        try await addDependencies(of: members.specs, in: tenant, repositories)
    }

    /// What the stack declares, and these parts do not have.
    func lacks(after parts: [Backup]) -> [BackupItem] {
        let reported: [BackupItem] = parts.flatMap(\.lacks)
        let known: [BackupItem] = parts.flatMap(\.holds) + reported
        let specs: [MachineSpec] =
            manifest.machines.map(\.resource.spec) + manifest.services.map(\.spec.current.machine)
        let unread: [BackupItem] = specs.flatMap(\.shares).filter(scope.covers).map(\.plainHostPath)
            .filter { !known.contains(.directory, $0) }
            .map {
                BackupItem(
                    .directory, $0, reason: "no VM that has run on a node with heartbeats mounts it",
                    remedy: "start a VM that mounts it, bring its node back, or give it up with --exclude \($0)")
            }
        return (lacking + reported + unread).distinct
    }

    /// A volume may have grown before it was copied.
    mutating func refreshVolumes(_ repositories: Repositories) async throws {
        for (index, entry) in manifest.volumes.enumerated() {
            let current = try await ifFound { try await repositories.volumes.get(entry.resource.metadata.id) }
            if let current { manifest.volumes[index].resource.spec.size = current.spec.size }
        }
    }

    /// An image or kernel that is lost must not prevent a backup of the data.
    private mutating func addDependencies(of specs: [MachineSpec], in tenant: Tenant, _ repositories: Repositories)
        async throws
    {
        for id in Set(specs.compactMap(\.imageID)).sorted() {
            guard let image = try await ifFound({ try await repositories.images.get(id) }) else { continue }
            let isSaved = image.status.state == .ready && image.spec.source != .builtIn
            manifest.images.append(.init(image, part: isSaved ? repositories.inventories.nextID(Backup.self) : nil))
        }
        for id in Set(specs.compactMap { $0.nextKernel?.id ?? $0.kernelID }).sorted() {
            guard let kernel = try await ifFound({ try await repositories.kernels.get(id) }) else { continue }
            let isSaved = kernel.status.state == .ready
            manifest.kernels.append(.init(kernel, part: isSaved ? repositories.inventories.nextID(Backup.self) : nil))
        }
        for name in Set(specs.flatMap(\.secretNames)).sorted() {
            let secret = try await ifFound { try await repositories.secrets.get(tenant, name) }
            manifest.secrets.append(SecretNeed(name: name, hosts: secret?.spec.hosts ?? []))
        }
    }
}

extension VirtualMachine {
    /// A replica without volumes and directories has no data that its service keeps, so it is left out unless it is easy to copy.
    fileprivate func isWorthCopying(among present: Set<NodeID>) -> Bool {
        guard hasOwnDisk, !spec.deleting else { return false }
        return !spec.volumes.isEmpty || !spec.shares.isEmpty
            || takesConnections && spec.service?.departure == nil && status.node.map(present.contains) == true
    }
}
