internal import CoveyModel
internal import CoveyRepositories

/// What a ``BackupRestore`` will create. None of its names is taken.
struct RestorePlan: Sendable {
    var machine: RestoredMachine
    let directories: RestoredDirectories
    /// That of a copy that keeps its original's.
    var schedule: BackupSchedule?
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
    /// - Parameters:
    ///   - name: Nil is the name that it had.
    ///   - starts: False lets it do without its secrets.
    func plan(as name: String?, _ given: RestoreOptions, starts: Bool) async throws -> RestorePlan {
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
        let isCopy: Bool = name != manifest.machine.metadata.name
        try given.check(isCopy: isCopy)
        var options: RestoreOptions = given
        let names: ScopeNames = ScopeNames(shares: manifest.machine.spec.shares, volumes: [], lacking: backup.lacks)
        try names.resolve(&options)
        try options.requireAcceptance(ofLacking: backup.lacks, in: backup.id)
        let request: RestoredDirectories.Request = RestoredDirectories.Request(
            options: options, copy: isCopy ? name : nil, starts: starts, isLenient: manifest.scope == nil,
            store: source.access.store.spec.location)
        var plan: RestorePlan = try await draft(named: name, request, isInCluster: isInCluster)
        if options.keeps.contains(.backups) {
            plan.schedule = try await RestoredSchedules(source, isCopy: true, options, plan.directories)
                .backups(manifest.machine.spec.backups)
            plan.schedule?.ofService = false
        }
        var taken = Set(try await context.repositories.volumes.list(tenant).items.map(\.metadata.name))
        // A service would take such a volume before the VM has it.
        let services = try await context.repositories.services.list(tenant).items
        for service in services {
            let awaited = manifest.contents.volumes.map(\.name).filter {
                !taken.contains($0) && service.neededVolumes.contains($0)
            }
            guard let volume = awaited.first else { continue }
            throw CoveyError(
                .conflict, "service \(service.metadata.name) is waiting for volume \(volume)",
                remedy: "give it the data: covey backup restore \(backup.id) --service \(service.metadata.name)")
        }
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
        if isCopy { try await planOwnNetworks(&plan, name: name, options) } else { try await planNetworks(&plan) }
        try await complete(&plan, name: name, starts: starts)
        return plan
    }

    /// The same for a VM that is only booted, and that the daemon deletes with its volumes after `limit` at the latest.
    func planTrial(at site: DrillSite, _ options: RestoreOptions, lasting limit: Duration) async throws -> RestorePlan {
        let name: String = site.name
        let request: RestoredDirectories.Request = RestoredDirectories.Request(
            options: options, copy: name, isLenient: true, drill: site)
        var plan: RestorePlan = try await draft(named: name, request, isInCluster: false)
        plan.machine.isolate(for: limit)
        for (index, var volume) in manifest.contents.volumes.enumerated() {
            volume.name = "\(name)-\(index)"
            volume.labels = [Volume.anonymousLabel: ""]
            plan.volumes.append(volume)
        }
        try await complete(&plan, name: name, starts: true)
        return plan
    }

    /// The plan of the VM and its directories.
    private func draft(named name: String, _ request: RestoredDirectories.Request, isInCluster: Bool) async throws
        -> RestorePlan
    {
        let sources: [RestoredDirectories.Source] = manifest.contents.directories.enumerated().map {
            RestoredDirectories.Source(directory: $1, part: backup.id, index: $0)
        }
        let directories: RestoredDirectories = try await RestoredDirectories(
            of: [RestoredDirectories.Member(machine: manifest.machine)], from: sources, request,
            gateway: source.catalog.gateway)
        if let error = CoveyError(listing: directories.problems) { throw error }
        var terms: RestoreTerms = RestoreTerms()
        terms.options = request.options
        terms.places = directories.places
        terms.proxied = try await source.proxied(manifest.machine.spec.secretNames)
        return RestorePlan(
            machine: RestoredMachine(manifest, name: name, isInCluster: isInCluster, terms: terms),
            directories: directories)
    }

    /// A copy is on networks of its own. It takes over those that an earlier copy with its name has left.
    private func planOwnNetworks(_ plan: inout RestorePlan, name: String, _ options: RestoreOptions) async throws {
        let existing: [Network] = try await context.repositories.networks.list(tenant).items
        let labels: [String: String] = [RestoredLabel.copy: name]
        plan.machine.request.networks = []
        for old in manifest.networks {
            let egress: EgressPolicy = options.egress(copying: old.spec.egress)
            var own: String = "\(name.prefix(30))-\(old.metadata.name.prefix(20))"
            let present: Network? = existing.first { $0.metadata.name == own }
            let isLeft: Bool =
                present?.metadata.labels == labels && present?.spec.egress == egress && present?.spec.isolated == true
                && present?.spec.reachesHost == false
            if present != nil && !isLeft || plan.networks.contains(where: { $0.name == own }) {
                own += "-\(uniqueSuffix())"
            }
            plan.machine.request.networks?.append(NetworkAttachment(network: own))
            plan.machine.note("it is on a network of its own, \(own); remove that after the VM")
            guard !isLeft else { continue }
            plan.networks.append(
                NetworkRequest(
                    name: own, labels: labels, block6: old.spec.block6 == nil ? .none : .auto, mtu: old.spec.mtu,
                    egress: egress))
        }
        if let note = options.noteOnEgress, !manifest.networks.isEmpty { plan.machine.note(note) }
    }

    /// A network is created again with its egress policy, but without access to the host or to other networks.
    private func planNetworks(_ plan: inout RestorePlan) async throws {
        let existing = try await context.repositories.networks.list(tenant).items
        let count: Int = plan.machine.request.networks?.count ?? 0
        var policies: [EgressPolicy?] = []
        for (index, old) in manifest.networks.prefix(count).enumerated() {
            let name = old.metadata.name
            plan.machine.request.networks?[index].network = name
            let present = existing.first { $0.metadata.name == name }
            if present != nil || name == Networks.defaultName {
                policies.append(present?.spec.egress)
                continue
            }
            policies.append(old.spec.egress)
            plan.networks.append(
                NetworkRequest(
                    name: name, labels: old.metadata.labels, block6: old.spec.block6 == nil ? .none : .auto,
                    mtu: old.spec.mtu, egress: old.spec.egress))
            let wasOpen = old.spec.reachesHost || !old.spec.isolated
            plan.machine.note(
                "network \(name) was created" + (wasOpen ? ", without access to the host or other networks" : ""))
        }
        guard plan.machine.request.egress == nil, let first = manifest.networks.first,
            let kept = EgressPolicy.kept(from: manifest.networks.map(\.spec.egress), on: policies)
        else { return }
        plan.machine.request.egress = kept
        plan.machine.note("it keeps the egress policy that network \(first.metadata.name) had")
    }

    /// Adds the image, the kernel and the mounts, and checks the whole.
    private func complete(_ plan: inout RestorePlan, name: String, starts: Bool) async throws {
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
        var preflight = Preflight(context, tenant: tenant)
        try await preflight.attempt { [plan] in
            try Caller.acting.check(unpublished.request, in: tenant)
            for (isNeeded, kind) in [
                (plan.newKernel != nil, Permission.Kind.kernel), (!plan.networks.isEmpty, .network),
            ]
            where isNeeded {
                try Caller.acting.require(Permission(kind, .create), in: tenant, for: "restoring a \(kind.rawValue)")
            }
            for volume in plan.volumes { try source.check(volume) }
        }
        try preflight.conclude()
        let spec = try context.validation.spec(unpublished.request)
        let needs = spec.secretNames.map { SecretNeed(name: $0) }
        let secrets = try await context.repositories.missingSecrets(needs, in: "\(tenant)")
        if starts { preflight.add(secrets) } else { for secret in secrets { plan.machine.note(secret.message) } }
        try await preflight.attempt { [sizes = plan.volumes.map(\.size)] in
            try await context.repositories.tenants.volumeAllowance(of: tenant).check(sizes, of: [spec])
        }
        try preflight.conclude()
    }

    private func planKernel(_ plan: inout RestorePlan) async throws {
        if let same = try await source.kernel(withDigest: manifest.kernelDigest) {
            plan.machine.request.kernel = same.metadata.name
            return
        }
        let kernels = try await context.repositories.kernels.visible(to: tenant)
        let release = manifest.contents.kernel
        let name = kernels.contains { $0.metadata.name == release } ? "\(release)-\(uniqueSuffix())" : release
        try Names.checkKernel(name)
        plan.newKernel = name
        plan.machine.request.kernel = name
    }

    private func uniqueSuffix() -> String { context.ids.next(Backup.self).tail(8) }
}
