package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import FoundationEssentials
package import GRPCCore
internal import SwiftProtobuf
internal import Synchronization

/// Snapshots as single files.
extension SnapshotService {
    package func export(
        request: Covey_V1_ExportSnapshotRequest, response: RPCWriter<Covey_V1_ExportSnapshotResponse>,
        context call: ServerContext
    ) async throws {
        let snapshot = try await snapshot(request.tenant, request.name)
        try await context.checkUse(
            ofVolumes: snapshot.status.volumes.map(\.id), [.use], in: try Tenant(snapshot.metadata.tenant))
        let toSkip = Mutex(Int(clamping: request.offset))
        try await context.gateway.exportSnapshot(on: snapshot.status.node ?? context.settings.node, snapshot) { bytes in
            let rest = toSkip.withLock { count in
                defer { count = max(count - bytes.count, 0) }
                return bytes.dropFirst(count)
            }
            if !rest.isEmpty { try await response.write(.with { $0.data = Data(rest) }) }
        }
    }

    package func importSnapshot(
        request: RPCAsyncSequence<Covey_V1_ImportSnapshotRequest, any Error>, context call: ServerContext
    ) async throws -> Covey_V1_ImportSnapshotResponse {
        let reader = RequestReader(request)
        guard case .header(let header) = try await reader.first().request else {
            throw CoveyError(.invalid, "an import stream must begin with a header message")
        }
        let tenant = try Tenant(named: header.tenant)
        // Before gigabytes are sent.
        if header.hasName { try await context.repositories.snapshots.checkFree(tenant, header.name) }
        let (node, gateway) = (context.settings.node, context.gateway)
        let made = try await context.withSpool("the snapshot") { spool in
            var budget = try await UploadBudget(tenant, context)
            while let message = try await reader.next() {
                guard case .data(let data) = message.request else {
                    throw CoveyError(.invalid, "expected a data message in a snapshot stream")
                }
                try await gateway.append(on: node, to: spool, .snapshot, try budget.charge(data))
            }
            let manifest = try await gateway.snapshotManifest(on: node, in: spool)
            let snapshot = try await arrival(
                manifest, name: header.hasName ? header.name : nil, tenant,
                requestID: context.requestID(header.requestID))
            return try await gateway.importSnapshot(on: node, snapshot, from: spool)
        }
        var answer = Covey_V1_ImportSnapshotResponse()
        answer.snapshot = Covey_V1_Snapshot(made.snapshot)
        if let obstacle = made.obstacle { answer.obstacle = Covey_V1_Error(obstacle) }
        return answer
    }

    package func replicate(
        request: Covey_V1_ReplicateSnapshotRequest, response: RPCWriter<Covey_V1_ReplicateSnapshotResponse>,
        context call: ServerContext
    ) async throws {
        let replication = SnapshotReplication(
            context: context, original: try await snapshot(request.tenant, request.name))
        let there = try await replication.ensure(on: try await context.repositories.nodes.get(named: request.node)) {
            bytes in
            try await response.write(.with { $0.bytes = bytes })
        }
        try await response.write(.with { $0.snapshot = Covey_V1_Snapshot(there) })
    }

    /// What a file's snapshot is to be here, with the tenant's own image, kernel and volumes. Errors: why it cannot be.
    private func arrival(
        _ manifest: SnapshotManifest, name: String?, _ tenant: Tenant, requestID: String
    ) async throws -> Snapshot {
        let here = context.settings.architecture
        guard manifest.architecture == here else {
            throw CoveyError(
                .unsupported, "the snapshot is for \(manifest.architecture.rawValue), but this node is \(here.rawValue)"
            )
        }
        var snapshot = manifest.arrival(
            context.ids.next(Snapshot.self), name: name, tenant: tenant,
            of: try await owned(manifest.snapshot.spec.machine, tenant), on: context.settings.node)
        try Names.check(snapshot.metadata.name, kind: "snapshot")
        try context.validation.check(labels: snapshot.metadata.labels)
        // A file's word must not spare its importer the permission for a driver.
        if snapshot.spec.content.awaitsDriver || !context.validation.offers(snapshot.spec.content.driver) {
            snapshot.spec.content.driverSelection = nil
        }
        snapshot.spec.content.fitRootDisk(to: manifest.disk)
        if snapshot.spec.content.egress == nil, let former = manifest.networkEgress {
            let networks: [Network] = try await context.repositories.networks.list(tenant).items
            let present: [EgressPolicy?] = snapshot.spec.content.networks.map {
                $0.resolved(among: networks)?.spec.egress
            }
            snapshot.spec.content.egress = EgressPolicy.kept(from: former, on: present)
        }
        try context.validation.check(snapshot.spec.content)
        try await context.checkSupported(snapshot.spec.content.egress)
        // A file must not claim the secrets of whoever imports it.
        snapshot.spec.content.runtime?.secrets = []
        snapshot.spec.content.runtime?.headers = []
        try await checkVolumes(of: snapshot)
        let image = try await image(of: manifest, tenant, requestID: requestID)
        let kernel = try await kernel(of: manifest, tenant)
        snapshot.spec.content.image = image.metadata.name
        snapshot.spec.content.imageID = image.metadata.id
        if snapshot.spec.content.kernel != nil { snapshot.spec.content.kernel = kernel.metadata.name }
        snapshot.spec.content.kernelID = kernel.metadata.id
        let volumes = Set(try await context.repositories.volumes.list(tenant).items.map(\.metadata.id))
        for mount in snapshot.spec.content.volumes {
            if let id = mount.volumeID, volumes.contains(id) { continue }
            throw CoveyError(
                .notFound, "the snapshot requires volume \(mount.volume), which does not exist",
                remedy: "detach it before you take the snapshot: covey volume detach \(mount.volume) VM",
                resource: ResourceReference("volume", mount.volume))
        }
        return snapshot
    }

    /// The volumes that a file describes must be ones that a VM could have.
    private func checkVolumes(of snapshot: Snapshot) async throws {
        let copies = snapshot.status.volumes
        guard !copies.isEmpty else { return }
        try await context.repositories.nodes.require(.volumeSnapshots)
        let mounts = copies.map { VolumeMount(volume: $0.name, volumeID: $0.id, path: $0.path) }
        try context.validation.check(volumes: snapshot.spec.content.volumes + mounts, scratch: nil)
        for copy in copies {
            try Names.check(copy.name, kind: "volume")
            try context.validation.check(path: copy.path, of: "volume \(copy.name)", isDevice: copy.format == .raw)
            // A file system may allocate a little more than a file's size.
            guard try context.validation.volumeSize(copy.size) == copy.size,
                (0...2 * copy.size.bytes).contains(copy.allocated.bytes), copies.count(where: { $0.id == copy.id }) == 1
            else { throw CoveyError(.corrupt, "the snapshot file has an invalid description of volume \(copy.name)") }
        }
    }

    /// The machine that a file says it is of, where that is the tenant's; else one that never was: nobody puts another
    /// tenant's machine back to what a file holds.
    private func owned(_ machine: MachineSource, _ tenant: Tenant) async throws -> MachineSource {
        try Names.check(machine.name, kind: "vm")
        do {
            let there = try await context.repositories.machines.get(machine.machine)
            if there.metadata.tenant == tenant.description { return machine }
        } catch let error as CoveyError where error.code == .notFound {}
        return MachineSource(machine: context.ids.next(VirtualMachine.self), name: machine.name)
    }

    /// The image that machines are of which begin with it: the same, or what has its name. Their disks need nothing of it, but
    /// it says what their programs get.
    private func image(of manifest: SnapshotManifest, _ tenant: Tenant, requestID: String) async throws -> Image {
        let node = context.peers == nil ? context.settings.node : nil
        let same = try await context.repositories.images.visible(to: tenant).first { image in
            image.status.state == .ready && image.isObtainable(on: node)
                && image.status.digest != nil && image.status.digest == manifest.imageDigest
        }
        if let same { return same }
        let resolution = MachineResolution(context)
        let name = manifest.snapshot.spec.content.image
        try Names.checkImage(name)
        let image = try await resolution.image(name, tenant: tenant, requestID: requestID)
        try await resolution.checkPlace(image)
        if let size = image.status.size, size > manifest.disk {
            throw CoveyError(
                .conflict,
                "image \(name) is not the snapshot's image: it is larger than the snapshot's disk of "
                    + "\(manifest.disk.rounded)",
                remedy: "give that name to the snapshot's original image with covey image tag",
                resource: ResourceReference("image", name))
        }
        return image
    }

    private func kernel(of manifest: SnapshotManifest, _ tenant: Tenant) async throws -> Kernel {
        let node = context.peers == nil ? context.settings.node : nil
        let usable = try await context.repositories.kernels.visible(to: tenant).filter {
            $0.status.state == .ready && $0.isObtainable(on: node)
        }
        let found =
            usable.first { $0.status.digest != nil && $0.status.digest == manifest.kernelDigest }
            ?? usable.first { $0.status.release != nil && $0.status.release == manifest.kernelRelease }
        if let found { return found }
        let release = manifest.kernelRelease ?? "(unknown release)"
        throw CoveyError(
            .notFound, "the snapshot requires kernel \(release), which is not present",
            remedy: "import its .deb or kernel file with covey kernel import",
            resource: ResourceReference("kernel", release))
    }
}
