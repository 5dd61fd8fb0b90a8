internal import CoveyModel
internal import CoveyRepositories

/// What a stack's backup will have, and which node has each disk.
struct StackBackupPlan: Sendable {
    private(set) var manifest: StackManifest
    private(set) var shares: [(node: NodeID, id: OperationID, share: StackBackupRequest.Share)] = []

    /// Errors: all that keeps the backup from having every disk that matters.
    init(of name: String, in tenant: Tenant, _ repositories: Repositories, leader: NodeID) async throws {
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
        // Without a lost volume it would become the newest backup, and push out those that have it.
        var problems = members.services.flatMap { service in
            service.neededVolumes.filter { name in !members.volumes.contains { $0.metadata.name == name } }
                .map { CoveyError.volumeIsGone($0, service: service.metadata.name) }
        }
        var work: [NodeID: StackBackupRequest.Share] = [:]
        let empty = StackBackupRequest.Share(leader: leader, peers: [])

        let replicas = members.replicas.filter { $0.isWorthCopying(among: present) }
        for machine in members.machines + replicas {
            let part = machine.hasOwnDisk ? newPart() : nil
            manifest.machines.append(.init(machine, part: part))
            guard let part else { continue }
            guard let node = machine.status.node, present.contains(node) else {
                problems.append(.unreachable("vm", machine.metadata.name))
                continue
            }
            work[node, default: empty].machines["\(machine.metadata.id)"] = part
            work[node]?.mounted.formUnion(machine.spec.declaredVolumes.compactMap(\.volumeID))
        }
        let mounted = Set(
            manifest.machines.filter { $0.part != nil }.flatMap(\.resource.spec.declaredVolumes).map(\.volumeID))
        for volume in members.volumes {
            let part = mounted.contains(volume.metadata.id) ? nil : newPart()
            manifest.volumes.append(.init(volume, part: part))
            guard let part else { continue }
            guard volume.status.state == .ready, let node = volume.status.node, present.contains(node) else {
                problems.append(.unreachable("volume", volume.metadata.name))
                continue
            }
            work[node, default: empty].volumes["\(volume.metadata.id)"] = part
        }
        if let error = CoveyError(listing: problems) { throw error }

        let peers = work.map { _ in repositories.inventories.nextID(Operation.self) }
        for (id, (node, planned)) in zip(peers, work.sorted { $0.key < $1.key }) {
            var share = planned
            share.peers = peers
            shares.append((node, id, share))
        }
        try await addDependencies(of: members.specs, in: tenant, repositories)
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
    /// A replica without volumes has no data that its service keeps, so it is left out unless it is easy to copy.
    fileprivate func isWorthCopying(among present: Set<NodeID>) -> Bool {
        guard hasOwnDisk, !spec.deleting else { return false }
        return !spec.volumes.isEmpty
            || takesConnections && spec.service?.departure == nil && status.node.map(present.contains) == true
    }
}

extension CoveyError {
    fileprivate static func unreachable(_ kind: String, _ name: String) -> CoveyError {
        CoveyError(
            .conflict, "\(kind) \(name) is not ready, or its node sends no heartbeats",
            remedy: "see covey cluster status, and try again", resource: ResourceReference(kind, name))
    }
}
