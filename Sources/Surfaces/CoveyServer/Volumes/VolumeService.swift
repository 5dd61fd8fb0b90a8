package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Volumes`.
package struct VolumeService: Covey_V1_Volumes.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Volumes",
        [
            RPC("Create", .tenant((.volume, .create)), .post("volumes")),
            RPC("Get", .tenant((.volume, .read)), .get("volumes/{name}")),
            RPC("List", .tenant((.volume, .read)), .get("volumes")),
            RPC("Delete", .tenant((.volume, .delete)), .delete("volumes/{name}")),
            RPC("Resize", .tenant((.volume, .change)), .post("volumes/{name}/resize")),
            RPC("Protect", .tenant((.volume, .change)), .post("volumes/{name}/protect")),
            RPC("Unprotect", .tenant((.volume, .change), (.volume, .delete)), .post("volumes/{name}/unprotect")),
            RPC("Snapshot", .tenant((.volume, .create), (.volume, .use)), .post("volumes/{name}/snapshot")),
            RPC("Attach", .tenant((.volume, .use), (.vm, .change), (.vm, .use)), .post("volumes/{name}/attach")),
            RPC("Detach", .tenant((.volume, .use), (.vm, .change), (.vm, .use)), .post("volumes/{name}/detach")),
            RPC("Export", .tenant((.volume, .use)), .get("volumes/{name}/export", .download)),
            RPC("ImportVolume", .tenant((.volume, .create)), .post("import/volume", .upload)),
        ], models: [ModelForm(Covey_V1_Volume.self, Volume.init)])

    let context: ServiceContext

    package func create(
        request: Covey_V1_CreateVolumeRequest, context call: ServerContext
    ) async throws -> Covey_V1_VolumeMutation {
        try Names.check(request.name, kind: "volume")
        try context.validation.check(volumeLabels: request.labels)
        let size = try context.validation.volumeSize(ByteCount(request.sizeBytes))
        let tenant = try Tenant(named: request.tenant)
        let node = try await node(named: request.hasNode ? request.node : nil, tenant)
        if request.hasNode { try await requireLocal(node) }
        let made = try await context.repositories.volumes.create(
            tenant, name: request.name, labels: request.labels,
            spec: VolumeSpec(size: size, format: try VolumeFormat.optional(request.format, "format") ?? .ext4),
            node: node, requestID: context.requestID(request.requestID))
        return mutation(made.volume, made.operation)
    }

    package func get(
        request: Covey_V1_GetVolumeRequest, context call: ServerContext
    ) async throws -> Covey_V1_Volume {
        Covey_V1_Volume(try await volume(request.tenant, request.name))
    }

    package func list(
        request: Covey_V1_ListVolumesRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListVolumesResponse {
        let found = try await context.repositories.volumes.list(
            try Tenant(named: request.tenant), labels: request.labels)
        let page = try Page(found.items, size: request.pageSize, token: request.pageToken) { $0.metadata.name }
        return .with { ($0.items, $0.nextPageToken) = (page.items.map { .init($0) }, page.next) }
    }

    package func delete(
        request: Covey_V1_DeleteVolumeRequest, context call: ServerContext
    ) async throws -> Covey_V1_VolumeMutation {
        let volume = try await volume(request.tenant, request.name)
        let changed = try await context.repositories.volumes.requestRemoval(
            volume.metadata.id, disposal: Disposal(purge: request.purge, discard: request.discard),
            isPruned: request.prune, node: context.settings.node, requestID: context.requestID(request.requestID))
        return mutation(changed.volume, changed.operation)
    }

    package func protect(request: Covey_V1_ProtectVolumeRequest, context call: ServerContext) async throws
        -> Covey_V1_Volume
    {
        let volume = try await volume(request.tenant, request.name)
        if request.off {
            try Caller.acting.require(
                Permission(.volume, .delete), in: try Tenant(named: request.tenant), for: "removing the protection")
        } else {
            try await context.repositories.nodes.require(.protectedVolumes)
        }
        return Covey_V1_Volume(try await context.repositories.volumes.setProtected(volume.metadata.id, !request.off))
    }

    package func resize(
        request: Covey_V1_ResizeVolumeRequest, context call: ServerContext
    ) async throws -> Covey_V1_VolumeMutation {
        let volume = try await volume(request.tenant, request.name)
        let size = try context.validation.volumeSize(ByteCount(request.sizeBytes))
        let changed = try await context.repositories.volumes.requestGrowth(
            volume.metadata.id, to: size, node: context.settings.node,
            requestID: context.requestID(request.requestID))
        return mutation(changed.volume, changed.operation)
    }

    package func unprotect(request: Covey_V1_UnprotectVolumeRequest, context call: ServerContext) async throws
        -> Covey_V1_Volume
    {
        guard request.replica || request.backups else {
            throw CoveyError(.invalid, "the request changes nothing", remedy: "name the replica, the backups or both")
        }
        let volume = try await volume(request.tenant, request.name)
        for user in volume.spec.attachments {
            let spec = try await context.repositories.machines.get(user.machine).spec
            if request.replica, spec.replicationInterval != nil {
                throw CoveyError(
                    .conflict, "vm \(user.name) replicates volume \(volume.metadata.name)",
                    remedy: "end that: covey vm set \(user.name) --no-ha")
            }
            if request.backups, spec.backups != nil, !user.readOnly {
                throw CoveyError(
                    .conflict, "the schedule of vm \(user.name) backs up volume \(volume.metadata.name)",
                    remedy: "remove it: covey backup schedule \(spec.service?.name ?? user.name) --off")
            }
        }
        let changed = try await context.repositories.volumes.updateStatus(volume.metadata.id) { status in
            if request.replica { status.replication = nil }
            if request.backups { status.backups = nil }
        }
        return Covey_V1_Volume(changed)
    }

    package func snapshot(
        request: Covey_V1_SnapshotVolumeRequest, context call: ServerContext
    ) async throws -> Covey_V1_VolumeMutation {
        try Names.check(request.snapshot, kind: "volume")
        try context.validation.check(volumeLabels: request.labels)
        let source = try await readable(request.tenant, request.name)
        let made = try await context.repositories.volumes.create(
            try Tenant(named: request.tenant), name: request.snapshot, labels: request.labels,
            spec: VolumeSpec(size: source.spec.size, format: source.spec.format, source: source.metadata.id),
            node: source.status.node ?? context.settings.node, requestID: context.requestID(request.requestID))
        return mutation(made.volume, made.operation)
    }

    package func attach(
        request: Covey_V1_AttachVolumeRequest, context call: ServerContext
    ) async throws -> Covey_V1_VolumeAttachmentResponse {
        let volume = try await volume(request.tenant, request.name)
        let machine = try await context.machine(request.tenant, request.machine)
        try await context.checkUse(of: volume, writes: !request.readOnly, in: try Tenant(named: request.tenant))
        try context.validation.check(path: request.path, of: volume)
        let mount = VolumeMount(
            volume: volume.metadata.name, path: MachineValidation.plain(request.path), readOnly: request.readOnly)
        var trial = machine.spec
        trial.volumes = [VolumeMount(volume: mount.volume, volumeID: volume.metadata.id, path: mount.path)]
        try await context.stackRecord(of: machine.metadata.labels, in: Tenant(named: request.tenant))?
            .confine(&trial, realPaths: [:])
        _ = try await context.awake(machine)
        return answer(
            try await context.repositories.volumes.attach(volume.metadata.id, to: machine.metadata.id, as: mount))
    }

    package func detach(
        request: Covey_V1_DetachVolumeRequest, context call: ServerContext
    ) async throws -> Covey_V1_VolumeAttachmentResponse {
        let volume = try await volume(request.tenant, request.name)
        let machine = try await context.awake(context.machine(request.tenant, request.machine))
        return answer(
            try await context.repositories.volumes.detach(
                volume.metadata.id, from: machine.metadata.id, requestID: context.requestID(request.requestID)))
    }

    private func volume(_ tenant: String, _ name: String) async throws -> Volume {
        try await context.repositories.volumes.named(name, try Tenant(named: tenant))
    }

    /// A volume whose content the caller may read now.
    func readable(_ tenant: String, _ name: String) async throws -> Volume {
        let source = try await volume(tenant, name)
        try await context.checkUse(of: source, writes: false, in: try Tenant(named: tenant))
        guard !source.spec.deleting, source.status.state == .ready else {
            let state = source.spec.deleting ? "being deleted" : source.status.state.rawValue
            throw CoveyError(
                .conflict, "volume \(source.metadata.name) is \(state)",
                resource: ResourceReference("volume", source.metadata.name))
        }
        return source
    }

    /// The node of a new volume.
    func node(named name: String?, _ tenant: Tenant) async throws -> NodeID {
        guard let name else { return try await NodeChoice(context: context, tenant: tenant).nodeForVolume() }
        return try await context.repositories.nodes.get(named: name).metadata.id
    }

    /// Errors: ``OnOtherNode`` unless it is this node.
    func requireLocal(_ node: NodeID) async throws {
        guard node != context.settings.node else { return }
        let name = try await context.repositories.nodes.name(of: node)
        let refusal = CoveyError(
            .unavailable, "node \(name) cannot be reached from this daemon", remedy: "run the command there")
        throw OnOtherNode(node, refusal: refusal)
    }

    func mutation(_ volume: Volume, _ operation: Operation) -> Covey_V1_VolumeMutation {
        .with { ($0.volume, $0.operation) = (.init(volume), .init(operation)) }
    }

    private func answer(_ both: (volume: Volume, machine: VirtualMachine)) -> Covey_V1_VolumeAttachmentResponse {
        .with { ($0.volume, $0.virtualMachine) = (.init(both.volume), .init(both.machine)) }
    }
}
