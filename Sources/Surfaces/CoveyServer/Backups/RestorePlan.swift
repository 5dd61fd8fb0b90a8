internal import CoveyModel
internal import CoveyRepositories

/// What a ``BackupRestore`` will create. None of its names is taken.
struct RestorePlan: Sendable {
    var machine: RestoredMachine
    /// The name that the backup's kernel gets; nil if the tenant has the same one.
    var newKernel: String?
    /// In the backup's order.
    var volumes: [BackupVolume] = []
    /// Those of the VM's networks that do not exist.
    var networks: [NetworkRequest] = []
}

extension BackupRestore {
    /// Errors: why the VM could not be created, as far as that is known before the download.
    ///
    /// - Parameter name: Nil is the name that it had.
    func plan(as name: String?) async throws -> RestorePlan {
        let name = name ?? manifest.machine.metadata.name
        try Names.check(name, kind: "vm")
        guard try await !context.repositories.machines.list(tenant).items.contains(where: { $0.metadata.name == name })
        else {
            throw CoveyError(
                .conflict, "vm \(name) already exists",
                remedy: "restore it under another name with --as, or remove that VM",
                resource: ResourceReference("vm", name))
        }
        let isInCluster = try await context.repositories.nodes.isCluster()
        var plan = RestorePlan(machine: RestoredMachine(manifest, name: name, isInCluster: isInCluster))
        var taken = Set(try await context.repositories.volumes.list(tenant).items.map(\.metadata.name))
        for var volume in manifest.contents.volumes {
            let original = volume.name
            let prefixed = "\(name)-\(original)".prefix(48)
            volume.name = [original, String(prefixed)].first { !taken.contains($0) } ?? "\(prefixed)-\(uniqueSuffix())"
            taken.insert(volume.name)
            if volume.name != original {
                volume.labels = volume.labels.withoutOwners
                plan.machine.note("volume \(original) exists and was not changed; the restored one is \(volume.name)")
            }
            plan.volumes.append(volume)
        }
        try await planNetworks(&plan)
        try await complete(&plan, name: name)
        return plan
    }

    /// The same for a VM that is only booted, and that the daemon deletes with its volumes after `limit` at the latest.
    func planTrial(lasting limit: Duration) async throws -> RestorePlan {
        let name = "verify-\(uniqueSuffix())"
        var plan = RestorePlan(machine: RestoredMachine(manifest, name: name, isInCluster: false))
        plan.machine.isolate(for: limit)
        for (index, var volume) in manifest.contents.volumes.enumerated() {
            volume.name = "\(name)-\(index)"
            volume.labels = [Volume.anonymousLabel: ""]
            plan.volumes.append(volume)
        }
        try await complete(&plan, name: name)
        return plan
    }

    /// A network is created again with its egress policy, but without access to the host or to other networks.
    private func planNetworks(_ plan: inout RestorePlan) async throws {
        let existing = try await context.repositories.networks.list(tenant).items
        for (index, attachment) in (plan.machine.request.networks ?? []).enumerated() {
            guard index < manifest.networks.count else { break }
            let old = manifest.networks[index]
            let name = old.metadata.name
            plan.machine.request.networks?[index].network = name
            let present = existing.first { $0.metadata.name == name }
            if present != nil || name == Networks.defaultName {
                // The VM must not reach more than it did.
                if index == 0, plan.machine.request.egress == nil, old.spec.egress != .open,
                    present?.spec.egress != old.spec.egress
                {
                    plan.machine.request.egress = old.spec.egress
                    plan.machine.note("it keeps the egress policy that network \(attachment.network) had")
                }
                continue
            }
            plan.networks.append(
                NetworkRequest(
                    name: name, labels: old.metadata.labels, block6: old.spec.block6 == nil ? .none : .auto,
                    mtu: old.spec.mtu, egress: old.spec.egress))
            let wasOpen = old.spec.reachesHost || !old.spec.isolated
            plan.machine.note(
                "network \(name) was created" + (wasOpen ? ", without access to the host or other networks" : ""))
        }
    }

    /// Adds the image, the kernel and the mounts, and checks the whole.
    private func complete(_ plan: inout RestorePlan, name: String) async throws {
        let label = name.lowercased().filter { $0.isLetter || $0.isNumber }
        plan.machine.request.image = "restored/\(label):\(uniqueSuffix())"
        plan.machine.request.volumes = plan.volumes.map { volume in
            var mount = VolumeMount(volume: volume.name, path: volume.path, readOnly: volume.readOnly)
            mount.anonymous = volume.labels[Volume.anonymousLabel] != nil
            return mount
        }
        try await planKernel(&plan)
        var unpublished = plan.machine
        _ = unpublished.dropPorts(because: "")
        try Caller.acting.check(unpublished.request, in: tenant)
        let needs: [(Bool, Permission.Kind)] = [
            (!plan.volumes.isEmpty, .volume), (plan.newKernel != nil, .kernel), (!plan.networks.isEmpty, .network),
        ]
        for (isNeeded, kind) in needs where isNeeded {
            try Caller.acting.require(Permission(kind, .create), in: tenant, for: "restoring a \(kind.rawValue)")
        }
        for volume in plan.volumes {
            try Names.check(volume.name, kind: "volume")
            try context.validation.check(labels: volume.labels)
            _ = try context.validation.volumeSize(volume.size)
        }
        let spec = try context.validation.spec(unpublished.request)
        try await context.repositories.tenants.volumeAllowance(of: tenant).check(plan.volumes.map(\.size), of: spec)
    }

    private func planKernel(_ plan: inout RestorePlan) async throws {
        let kernels = try await context.repositories.kernels.visible(to: tenant)
        let host = context.peers == nil ? context.settings.node : nil
        if let same = kernels.first(where: {
            $0.status.state == .ready && $0.status.digest == manifest.kernelDigest && $0.isObtainable(on: host)
        }) {
            plan.machine.request.kernel = same.metadata.name
            return
        }
        let release = manifest.contents.kernel
        let name = kernels.contains { $0.metadata.name == release } ? "\(release)-\(uniqueSuffix())" : release
        try Names.checkKernel(name)
        plan.newKernel = name
        plan.machine.request.kernel = name
    }

    private func uniqueSuffix() -> String { context.ids.next(Backup.self).tail(8) }
}
