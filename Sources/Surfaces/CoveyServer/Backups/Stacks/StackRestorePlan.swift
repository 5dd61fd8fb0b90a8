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

    let archive: StackArchive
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

    /// - Parameters:
    ///   - name: Nil is the name that it had.
    ///   - keepsExisting: Whether what exists is left alone, and is no conflict.
    init(_ archive: StackArchive, as name: String?, keepsExisting: Bool) async throws {
        let context = archive.source.context
        let nodes = context.repositories.nodes
        self.archive = archive
        names = StackNames(archive.manifest, as: name)
        try Names.check(names.stack, kind: "stack")
        let earlier = try await context.repositories.stacks.record(archive.source.tenant, names.stack)?.spec.restore
        let resumed = earlier?.backup == archive.backup.id ? earlier : nil
        progress = resumed ?? StackRestoreProgress(backup: archive.backup.id, node: context.settings.node)
        progress.node = context.settings.node
        workloads = RestoredWorkload.all(
            of: archive.manifest, names: names, on: try await nodes.get(context.settings.node),
            isInCluster: try await nodes.isCluster())
        let existing = try await planWorkloads(isResumed: resumed != nil) + planVolumes()
        try await planNetworks()
        if keepsExisting { progress.kept += existing.filter { !progress.kept.contains($0) } }
        workloads.removeAll { [kept = progress.kept] in kept.contains($0.reference) }
        notes += existing.filter(progress.kept.contains).map { "\($0) exists, and stays as it is" }
        try await checkPlacesOfVolumes()
        let refused = existing.filter { !progress.kept.contains($0) }.map(\.description)
        if !refused.isEmpty {
            conflicts.append(
                CoveyError(
                    .conflict, "\(refused.joined(separator: ", ")) already exist\(refused.count == 1 ? "s" : "")",
                    remedy:
                        "restore a second stack with --as NAME, only what is missing with --keep-existing, or remove them"
                ))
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
            guard machine != nil || services.contains(workload.name) else { continue }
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
    private mutating func planVolumes() async throws -> [ResourceReference] {
        var mounted: [String: Disk] = [:]
        for entry in manifest.machines where entry.resource.spec.service == nil || !entry.resource.spec.volumes.isEmpty
        {
            guard let part = entry.part else { continue }
            let contents = try await archive.contents(of: part)
            rootDisks[part] = contents.rootDisk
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
            if let volume = present.first(where: { $0.metadata.name == name }) {
                if volume.metadata.id != progress.volumes[name] { existing.append(ResourceReference("volume", name)) }
                continue
            }
            disk.volume.name = name
            disk.volume.labels = names.labels(old.metadata.labels)
            // An interrupted attempt may have left files under the last id.
            progress.volumes[name] = context.ids.next(Volume.self)
            volumes.append(disk)
        }
        return existing
    }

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
        for old in manifest.networks {
            let name = names.name(old.metadata.name)
            let present = existing.first { $0.metadata.name == name }
            if present != nil || name == Networks.defaultName {
                if old.spec.egress != .open, present?.spec.egress != old.spec.egress {
                    keepEgress(of: old, named: name)
                }
                continue
            }
            var request = NetworkRequest(
                name: name, labels: names.labels(old.metadata.labels), block6: old.spec.block6 == nil ? .none : .auto,
                mtu: old.spec.mtu, egress: old.spec.egress)
            if choosesBlocks {
                request.block = old.spec.block
                request.block6 = old.spec.block6.map { .block($0) } ?? .none
            }
            networks.append(request)
            if old.spec.reachesHost { notes.append("network \(name): its access to the host is dropped") }
            if !old.spec.isolated { notes.append("network \(name): its access to other networks is dropped") }
        }
    }

    /// A VM must not reach more than it did.
    private mutating func keepEgress(of old: Network, named name: String) {
        for (index, workload) in workloads.enumerated()
        where workload.request.egress == nil && workload.request.networks?.first?.network == name {
            workloads[index].request.egress = old.spec.egress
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
