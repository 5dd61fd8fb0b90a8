internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

extension StackRestorePlan {
    /// What keeps the restored stack from its originals; nil if it is no copy. A manifest can only add to it.
    func confinement() async throws -> StackFork? {
        let stacks: Stacks = context.repositories.stacks
        let manifest: StackManifest = archive.manifest
        let requestID: String = "restore-\(archive.backup.id)"
        let present: StackFork? = try await stacks.record(tenant, manifest.name)?.spec.fork
        guard names.isCopy else {
            guard let saved = manifest.fork else { return present }
            var fork: StackFork = present ?? StackFork(of: saved.original, requestID: requestID)
            fork.keepsLabels = saved.keepsLabels && present?.keepsLabels != false
            fork.boundary.formUnion(try await boundary(of: saved))
            return fork
        }
        var fork: StackFork = StackFork(of: manifest.name, requestID: requestID)
        fork.boundary = present?.boundary ?? StackBoundary()
        if let saved = manifest.fork { fork.boundary.formUnion(try await boundary(of: saved)) }
        fork.boundary.add(try await stacks.members(tenant, manifest.name))
        fork.boundary.directories.formUnion(workloads.flatMap(\.original.spec.directoryItems).map(\.name))
        fork.keepsLabels = wish.options.keeps.contains(.labels)
        guard let site = wish.drill else { return fork }
        // The original may have a directory that Covey's own are in.
        var own: MachineSpec = MachineSpec(image: "")
        own.shares = [SharedFolder(hostPath: site.folder, path: "", uid: 0, gid: 0)]
        let real: [String: String] = try await context.realPaths(of: own, against: [fork.boundary])
        let folder: String = real[site.folder] ?? site.folder
        fork.boundary.directories = fork.boundary.directories.filter { (path: String) -> Bool in
            site.folder.subpath(below: path) == nil && folder.subpath(below: real[path] ?? path) == nil
        }
        fork.isDrill = true
        fork.expiresAt = context.repositories.now().advanced(by: StackDrill.lease)
        return fork
    }

    /// Errors: ``ErrorCode/invalid`` if the stack is a copy, and a member would get something of an original.
    func checkBoundary() async throws {
        guard let fork = try await confinement() else { return }
        try Names.check(fork.original, kind: "stack")
        let networks: [Network] = try await context.repositories.networks.list(tenant).items
        let volumes: [Volume] = try await context.repositories.volumes.list(tenant).items.filter {
            !isReplaced(ResourceReference("volume", $0.metadata.name))
        }
        for workload in workloads where !created.contains(workload.reference) {
            var trial: MachineSpec = MachineSpec(image: "")
            trial.shares = try MachineResolution(context).shares(workload.request.shares)
            trial.clusterPorts = workload.request.clusterPorts.filter { $0.hostPort != 0 }
            for var attachment in workload.request.networks ?? [] {
                attachment.networkID = networks.first { $0.metadata.name == attachment.network }?.metadata.id
                trial.networks.append(attachment)
            }
            for var mount in workload.request.volumes {
                mount.volumeID = volumes.first { $0.metadata.name == mount.volume }?.metadata.id
                trial.volumes.append(mount)
            }
            let realPaths: [String: String] = try await context.realPaths(of: trial, against: [fork.boundary])
            guard let crossing = fork.boundary.crossing(by: trial, realPaths: realPaths) else { continue }
            throw CoveyError(
                .invalid,
                "stack \(names.stack) is a copy of \(fork.original), so \(workload.reference) cannot have \(crossing)",
                remedy: "give it its own, with --dir OLD=NEW or --as NAME")
        }
    }

    /// A saved boundary with what its original has now, whose ids are new if it was restored too.
    private func boundary(of saved: StackManifest.Fork) async throws -> StackBoundary {
        guard saved.original != names.stack else { return saved.boundary }
        var members: StackBoundary = StackBoundary()
        let original: StackMembers = try await context.repositories.stacks.members(tenant, saved.original)
        members.add(original)
        // What the original has begun to share with the copy since the fork must not prevent the restore.
        let requests: [MachineRequest] = workloads.map(\.request)
        let joined: [String] = requests.flatMap { $0.networks ?? [] }.map(\.network)
        let mounted: [String] = requests.flatMap(\.volumes).map(\.volume)
        members.networks.subtract(original.networks.filter { joined.contains($0.metadata.name) }.map(\.metadata.id))
        members.volumes.subtract(original.volumes.filter { mounted.contains($0.metadata.name) }.map(\.metadata.id))
        members.clusterPorts.subtract(requests.flatMap(\.clusterPorts).map(\.hostPort))
        let written: [SharedFolder] = workloads.flatMap(\.original.spec.shares).filter(\.holdsData)
        members.directories = members.directories.filter { (path: String) -> Bool in
            !written.contains { $0.overlaps(path) }
        }
        members.formUnion(saved.boundary)
        return members
    }
}
