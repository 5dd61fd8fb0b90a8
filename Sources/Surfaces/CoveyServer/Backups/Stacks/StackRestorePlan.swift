internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage

/// What a ``StackRestore`` creates. After an interruption, some of it exists already.
struct StackRestorePlan: Sendable {
    /// A volume under its new name, and where its data is.
    struct Disk: Sendable {
        var volume: BackupVolume
        var part: BackupID
        /// Its position in the part's archive.
        var index: Int
        var sizes: ClosedRange<Int64>
    }

    /// How it was asked for.
    struct Wish: Sendable {
        /// Nil is the name that it had.
        var name: String?
        var options: RestoreOptions = RestoreOptions()
        /// Whether what exists is left alone, and is no conflict.
        var keepsExisting: Bool = false
        /// False lets it do without secrets and capacity.
        var starts: Bool = true
        /// Whether a directory that is named takes the place of what is there.
        var replaces: Bool = false
        /// What will be gone before anything is created.
        var replacement: StackReplacement?
        var drill: DrillSite?
    }

    let archive: StackArchive
    let wish: Wish
    private(set) var directories: RestoredDirectories
    let names: StackNames
    /// What the stack's record has until the restore is complete.
    private(set) var progress: StackRestoreProgress
    /// In the order of their starts, without those that are kept.
    var workloads: [RestoredWorkload]
    /// Those of ``workloads`` that an earlier attempt has created.
    private(set) var created: Set<ResourceReference> = []
    /// Only those that do not exist yet.
    private(set) var volumes: [Disk] = []
    private(set) var networks: [NetworkRequest] = []
    /// The size of each VM's root disk, by its part.
    private(set) var rootDisks: [BackupID: ByteCount] = [:]
    /// What is in the way.
    private(set) var conflicts: [CoveyError] = []
    var notes: [String] = []

    var context: ServiceContext { archive.source.context }
    var tenant: Tenant { archive.source.tenant }
    private var repositories: Repositories { context.repositories }
    private var manifest: StackManifest { archive.manifest }

    /// The parts that a first attempt reads to their ends.
    var downloadedParts: Set<BackupID> {
        Set(workloads.compactMap(\.part) + volumes.map(\.part) + directories.writes.compactMap(\.source?.part))
    }

    init(_ archive: StackArchive, _ wish: Wish) async throws {
        let context = archive.source.context
        let gateway: any BackupGateway = archive.source.catalog.gateway
        self.archive = archive
        self.wish = wish
        names = StackNames(archive.manifest, as: wish.name)
        try Names.check(names.stack, kind: "stack")
        let earlier = try await context.repositories.stacks.record(archive.source.tenant, names.stack)?.spec.restore
        let resumed = earlier?.backup == archive.backup.id && wish.replacement == nil ? earlier : nil
        progress = resumed ?? StackRestoreProgress(backup: archive.backup.id, node: context.settings.node)
        progress.node = context.settings.node
        progress.earlier = archive.earlier
        directories = try await RestoredDirectories(of: [], from: [], RestoredDirectories.Request(), gateway: gateway)
        workloads = []
        workloads = try await restoredWorkloads(RestoreTerms())
        var sources: [RestoredDirectories.Source] = []
        let existing = try await planWorkloads(isResumed: resumed != nil) + planVolumes(finding: &sources)
        if wish.keepsExisting { progress.kept += existing.filter { !progress.kept.contains($0) } }
        try await planDirectories(from: sources, refusing: existing)
        try await planNetworks()
        notes += existing.filter(progress.kept.contains).map { "\($0) exists, and stays as it is" }
        try await checkPlacesOfVolumes()
        let refused = existing.filter { !progress.kept.contains($0) }.map(\.description)
        if !refused.isEmpty {
            conflicts.append(
                CoveyError(
                    .conflict, "\(refused.joined(separator: ", ")) already exist\(refused.count == 1 ? "s" : "")",
                    remedy:
                        wish.replaces
                        ? "they are not the stack's alone: keep them with --keep-existing, or remove them"
                        : "go back in place with --replace, restore a copy with --as NAME, or only what is missing with --keep-existing"
                ))
        } else if names.isCopy, resumed == nil, !wish.keepsExisting, !wish.replaces,
            try await !repositories.stacks.members(tenant, names.stack).isEmpty
        {
            conflicts.append(
                CoveyError(.conflict, "stack \(names.stack) already exists", remedy: "choose another name"))
        }
    }

    private func restoredWorkloads(_ terms: RestoreTerms) async throws -> [RestoredWorkload] {
        let here: Node = try await repositories.nodes.get(context.settings.node)
        let isCluster: Bool = try await repositories.nodes.isCluster()
        var all: [RestoredWorkload] = RestoredWorkload.all(
            of: manifest, names: names, on: here, isInCluster: isCluster && wish.drill == nil, terms: terms)
        for index in all.indices where wish.drill != nil {
            all[index].request.idle = nil
            all[index].request.idleStop = nil
            all[index].request.startAtBoot = false
            // Its check can only run on this node.
            if isCluster { all[index].request.placement.node = here.metadata.name }
        }
        return all
    }

    /// Also gives the workloads what they get of the host, and leaves out those that are kept.
    ///
    /// - Parameter existing: What is in the way. The directories that it has are not a second problem.
    private mutating func planDirectories(
        from sources: [RestoredDirectories.Source], refusing existing: [ResourceReference]
    )
        async throws
    {
        var members: [RestoredDirectories.Member] = []
        for workload in workloads
        where !progress.kept.contains(workload.reference) && !existing.contains(workload.reference) {
            let old: VirtualMachine = workload.original
            let replica: VirtualMachine? = archive.carriers.map(\.resource).first {
                $0.spec.service?.name == old.metadata.name
            }
            var member: RestoredDirectories.Member = RestoredDirectories.Member(
                machine: old, node: workload.service == nil ? old.status.node : replica?.status.node)
            if created.contains(workload.reference) {
                member.created =
                    workload.service == nil
                    ? try await repositories.machines.get(tenant, workload.name).spec
                    : try await repositories.services.get(tenant, workload.name).spec.current.machine
            }
            members.append(member)
            // What the replicas of other nodes have at the same paths is put beside it.
            members += archive.carriers.filter { entry in
                entry.resource.spec.service?.name == old.metadata.name && entry.resource.status.node != member.node
                    && entry.part.map(archive.isEarlier) == false && wish.drill == nil
            }
            .map { entry in
                var other: VirtualMachine = entry.resource
                other.spec.shares = other.spec.shares.filter(\.holdsData)
                return RestoredDirectories.Member(machine: other, node: other.status.node)
            }
        }
        let request: RestoredDirectories.Request = RestoredDirectories.Request(
            options: wish.options, copy: names.isCopy ? names.stack : nil, keepsExisting: wish.keepsExisting,
            replaces: wish.replaces, starts: wish.starts, isLenient: manifest.scope == nil && wish.drill == nil,
            done: progress.directories, drill: wish.drill,
            used: wish.replaces
                ? try await archive.source.usedDirectories(except: wish.replacement?.machines.map(\.metadata.id) ?? [])
                : [:],
            store: archive.source.access.store.spec.location)
        directories = try await RestoredDirectories(
            of: members, from: sources, request, gateway: archive.source.catalog.gateway)
        conflicts += directories.problems
        notes += directories.notes
        var terms: RestoreTerms = RestoreTerms()
        terms.options = wish.options
        terms.places = directories.places
        // What is left alone holds nothing back.
        for workload in workloads where progress.kept.contains(workload.reference) {
            let paths: [String] = workload.original.spec.shares.map(\.plainHostPath)
            terms.places[workload.original.metadata.name] = Dictionary(paths.map { ($0, $0) }) { $1 }
        }
        terms.startsFailed = wish.drill != nil
        terms.startsAll = wish.drill != nil && !workloads.contains { $0.starts || $0.isHeldBack }
        if names.isCopy {
            terms.proxied = try await archive.source.proxied(
                workloads.flatMap(\.original.spec.secretNames), known: manifest.secrets)
        }
        workloads = try await restoredWorkloads(terms).filter { [kept = progress.kept] in !kept.contains($0.reference) }
        for index in volumes.indices {
            volumes[index].volume.labels = try directories.labels(ofVolume: volumes[index].volume.labels)
        }
    }

    /// Returns those that exist, and are not from this restore.
    private mutating func planWorkloads(isResumed: Bool) async throws -> [ResourceReference] {
        guard Set(workloads.map(\.name)).count == workloads.count else {
            throw CoveyError(.invalid, "two members would get the same name", remedy: "restore it without --as")
        }
        let machines = try await repositories.machines.list(tenant).items
        let services = try await repositories.services.list(tenant).items.map(\.metadata.name)
        var existing: [ResourceReference] = []
        for workload in workloads {
            let machine = machines.first { $0.metadata.name == workload.name }
            guard machine != nil || services.contains(workload.name),
                !isReplaced(ResourceReference(machine == nil ? "service" : "vm", workload.name))
            else { continue }
            var isRestored = isResumed && !progress.kept.contains(workload.reference)
            if let machine {
                let hasOtherDisk = machine.hasOwnDisk && machine.status.copiedFrom != workload.original.metadata.id
                if workload.service != nil || machine.spec.deleting || workload.part != nil && hasOtherDisk {
                    isRestored = false
                }
            }
            if isRestored { created.insert(workload.reference) } else { existing.append(workload.reference) }
        }
        return existing
    }

    /// Returns those that exist, and are not from this restore.
    private mutating func planVolumes(finding sources: inout [RestoredDirectories.Source]) async throws
        -> [ResourceReference]
    {
        var mounted: [String: Disk] = [:]
        for entry in archive.carriers {
            let spec: MachineSpec = entry.resource.spec
            guard spec.service == nil || !spec.volumes.isEmpty || !spec.shares.isEmpty else { continue }
            guard let part = entry.part else { continue }
            let contents = try await archive.contents(of: part)
            rootDisks[part] = contents.rootDisk
            sources += contents.directories.enumerated().map {
                RestoredDirectories.Source(
                    directory: $1, part: part, index: $0, node: entry.resource.status.node,
                    owner: spec.service?.name ?? entry.resource.metadata.name, isEarlier: archive.isEarlier(part))
            }
            for (index, volume) in contents.volumes.enumerated() where mounted[volume.name] == nil {
                mounted[volume.name] = Disk(
                    volume: volume, part: part, index: index, sizes: volume.size.bytes...volume.size.bytes)
            }
        }
        let present = try await repositories.volumes.list(tenant).items
        var existing: [ResourceReference] = []
        for entry in manifest.volumes {
            let old = entry.resource
            guard var disk = entry.part.map({ Disk(old, part: $0) }) ?? mounted[old.metadata.name] else {
                throw CoveyError(
                    .corrupt, "the backup lacks the data of volume \(old.metadata.name)",
                    remedy: "use an earlier one, with --at")
            }
            let name = names.volume(old.metadata.name)
            if let volume = present.first(where: { $0.metadata.name == name }),
                !isReplaced(ResourceReference("volume", name))
            {
                if volume.metadata.id != progress.volumes[name] { existing.append(ResourceReference("volume", name)) }
                continue
            }
            disk.volume.name = name
            disk.volume.labels = names.labels(ofRestored: old.metadata.labels, isMember: false)
            // An interrupted attempt may have left files under the last id.
            progress.volumes[name] = context.ids.next(Volume.self)
            volumes.append(disk)
        }
        return existing
    }

    func isReplaced(_ resource: ResourceReference) -> Bool { wish.replacement?.removed.contains(resource) == true }

    /// A VM gets its root disk here, so a volume that is kept or was restored earlier must be here too.
    private mutating func checkPlacesOfVolumes() async throws {
        let machines = workloads.filter { $0.service == nil && !created.contains($0.reference) }
        let mounted = Set(machines.flatMap(\.request.volumes).map(\.volume))
        for volume in try await repositories.volumes.list(tenant).items where mounted.contains(volume.metadata.name) {
            let name = volume.metadata.name
            guard
                progress.kept.contains(ResourceReference("volume", name))
                    || progress.volumes[name] == volume.metadata.id,
                let node = volume.status.node, node != context.settings.node
            else { continue }
            let place = try await repositories.nodes.name(of: node)
            conflicts.append(
                CoveyError(.conflict, "volume \(name) is on node \(place)", remedy: "restore with --node \(place)"))
        }
    }

    /// A network is created again with its egress policy, but without access to the host or to other networks.
    private mutating func planNetworks() async throws {
        let existing = try await repositories.networks.list(tenant).items
        let choosesBlocks = !names.isCopy && Caller.acting.may(Permission(.hostNetwork, .use), in: tenant)
        var former: [String: EgressPolicy] = [:]
        var policies: [String: EgressPolicy] = [:]
        for old in manifest.networks {
            let name = names.name(old.metadata.name)
            let present = existing.first { $0.metadata.name == name }
            let egress: EgressPolicy = names.isCopy ? wish.options.egress(copying: old.spec.egress) : old.spec.egress
            if names.isCopy, let present,
                present.metadata.labels.stackName != names.stack || !present.spec.isolated || present.spec.reachesHost
            {
                conflicts.append(
                    CoveyError(.conflict, "network \(name) already exists", remedy: "choose another name for the copy"))
            }
            former[name] = egress
            if present != nil || name == Networks.defaultName {
                policies[name] = present?.spec.egress
                continue
            }
            policies[name] = egress
            var request = NetworkRequest(
                name: name, labels: names.labels(ofRestored: old.metadata.labels, isMember: false),
                block6: old.spec.block6 == nil ? .none : .auto,
                mtu: old.spec.mtu, egress: egress)
            if choosesBlocks {
                request.block = old.spec.block
                request.block6 = old.spec.block6.map { .block($0) } ?? .none
            }
            networks.append(request)
            if old.spec.reachesHost { notes.append("network \(name): its access to the host is dropped") }
            if !old.spec.isolated { notes.append("network \(name): its access to other networks is dropped") }
        }
        keepEgress(from: former, on: policies)
        if names.isCopy, !manifest.networks.isEmpty, let note = wish.options.noteOnEgress { notes.append(note) }
    }

    /// A VM must not reach more than it did.
    private mutating func keepEgress(from former: [String: EgressPolicy], on present: [String: EgressPolicy]) {
        for (index, workload) in workloads.enumerated() where workload.request.egress == nil {
            let own: [String] = (workload.request.networks ?? []).map(\.network)
            let old: [EgressPolicy] = own.map { former[$0] ?? .open }
            let new: [EgressPolicy?] = own.map { present[$0] }
            guard let name = own.first, let kept = EgressPolicy.kept(from: old, on: new) else { continue }
            workloads[index].request.egress = kept
            workloads[index].note("it keeps the egress policy that network \(name) had")
        }
    }
}

extension StackRestorePlan.Disk {
    /// A volume with a part of its own. It may have been growing.
    fileprivate init(_ old: Volume, part: BackupID) {
        let size = max(old.spec.size, ByteCount(0))
        let volume = BackupVolume(
            name: old.metadata.name, labels: [:], size: size, format: old.spec.format, path: "", readOnly: false)
        self.init(volume: volume, part: part, index: 0, sizes: 0...size.bytes)
    }
}
