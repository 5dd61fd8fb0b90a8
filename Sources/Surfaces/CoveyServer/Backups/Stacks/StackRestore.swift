internal import CoveyAPI
internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import GRPCCore

/// Creates a stack from its backup, with the caller's permissions and quota. It deletes nothing, and skips what an
/// earlier attempt has done.
struct StackRestore: Sendable {
    let plan: StackRestorePlan
    let schedules: RestoredSchedules
    let call: ServerContext
    /// Is told at once where a replaced directory is now.
    var tell: @Sendable (String) async throws -> Void = { _ in }

    /// What has yet to be downloaded.
    private struct Pending {
        var volumes: [StackRestorePlan.Disk]
        var directories: [RestoredDirectories.Write]
    }

    private var source: BackupSource { plan.archive.source }
    private var context: ServiceContext { plan.context }
    private var tenant: Tenant { plan.tenant }
    private var repositories: Repositories { context.repositories }
    private var node: NodeID { context.settings.node }

    /// Creates everything. VMs are stopped, and services have no replicas.
    func create() async throws {
        try await begin()
        for network in plan.networks { try await addNetwork(network) }
        // A VM's volumes are downloaded with its root disk, unless the part of another VM that shares them comes first.
        var waiting: Pending = Pending(volumes: plan.volumes, directories: plan.directories.writes)
        for workload in plan.workloads {
            let names = workload.request.volumes.filter { $0.volumeID != nil }.map(\.volume)
            let parts = waiting.volumes.filter { names.contains($0.volume.name) && $0.part != workload.part }.map(
                \.part)
            for part in Set(parts).sorted() { try await addVolumes(of: part, &waiting) { _ in } }
            if workload.service == nil { try await addMachine(workload, &waiting) }
        }
        for part in Set(waiting.volumes.map(\.part)).sorted() { try await addVolumes(of: part, &waiting) { _ in } }
        while let write = waiting.directories.first {
            if let part = write.source?.part {
                try await addVolumes(of: part, &waiting) { _ in }
            } else {
                _ = try await plan.directories.carryOut(waiting.directories.removeFirst(), from: nil)
            }
        }
        for workload in plan.workloads where !plan.created.contains(workload.reference) {
            if let service = workload.service { try await addService(workload, like: service) }
        }
    }

    private func begin() async throws {
        let backup = plan.archive.backup
        let schedule = try schedules.backups(plan.archive.manifest.backups)
        let fork: StackFork? = try await plan.confinement()
        let hasRecord: Bool = try await repositories.stacks.record(tenant, plan.names.stack) != nil
        try await repositories.stacks.change(tenant, plan.names.stack) { record in
            try record.requireSettled()
            if record.spec.restore?.backup != backup.id {
                let old: StackSpec? = hasRecord ? record.spec : nil
                record.spec.series = context.ids.next(StackRecord.self)
                record.spec.lineage = BackupLineage(restoring: backup, over: old, at: repositories.now())
                record.spec.backups = old?.backups ?? schedule
                record.spec.backups?.directories =
                    (old?.backups).map { $0.directories?.renamed(plan.directories.place) } ?? schedule?.directories
                record.spec.fork = fork ?? old?.fork
                record.status.backup = BackupStatus()
                record.status.drill = nil
                if plan.progress.kept.isEmpty {
                    record.spec.declaration = plan.names.declaration(
                        plan.archive.manifest.declaration,
                        keepsClusterPorts: plan.wish.options.keeps.contains(.clusterPorts))
                }
            }
            record.spec.restore = plan.progress
        }
    }

    private func addNetwork(_ network: NetworkRequest) async throws {
        func create(_ request: NetworkRequest) async throws {
            _ = try await NetworkService(context: context).create(
                request: Covey_V1_CreateNetworkRequest(request, tenant: "\(tenant)", requestID: ""), context: call)
        }
        var plain = network
        plain.block = nil
        let hasIPv6 = try await context.networks().hasIPv6
        plain.block6 = network.block6 != .none && hasIPv6 ? .auto : .none
        do { try await create(network) } catch let error as CoveyError
            where plain != network && [.conflict, .unsupported].contains(error.code)
        {
            // This host uses its addresses, or has no IPv6.
            try await create(plain)
        }
    }

    /// Downloads a part, creates those of its volumes and directories that are waiting, and lets `body` take its root disk.
    private func addVolumes(
        of part: BackupID, _ waiting: inout Pending, withRoot: Bool = false,
        _ body: (SpoolToken) async throws -> Void
    ) async throws {
        let disks = waiting.volumes.filter { $0.part == part }
        waiting.volumes.removeAll { $0.part == part }
        var writes: [RestoredDirectories.Write] = []
        var others: [RestoredDirectories.Write] = []
        for write in waiting.directories {
            // One that is inside another waits for that.
            let isNext: Bool =
                write.source?.part == part && !others.contains { write.target.subpath(below: $0.target) != nil }
            if isNext { writes.append(write) } else { others.append(write) }
        }
        waiting.directories = others
        var selection = BackupSelection()
        selection.add(writes)
        if withRoot, let size = plan.rootDisks[part]?.bytes { selection.root = size...size }
        for disk in disks { selection.volumes[disk.index] = disk.sizes }
        let stored = try plan.archive.part(part)
        let first: String = disks.first.map { "volume \($0.volume.name)" } ?? "directory \(writes.first?.target ?? "")"
        let part = withRoot ? "vm \(plan.names.name(stored.backup.vm))" : first
        try await source.withDisks(of: stored, selection, stage: "restoring \(part)") { spool in
            for write in writes {
                let note: String? = try await plan.directories.carryOut(write, from: spool)
                try await repositories.stacks.change(tenant, plan.names.stack) {
                    $0.spec.restore?.directories.append(write.target)
                }
                if let note { try await tell(note) }
            }
            for disk in disks {
                guard let id = plan.progress.volumes[disk.volume.name] else { continue }
                try await source.addVolume(disk.index, in: spool, as: disk.volume, id: id)
            }
            try await body(spool)
        }
    }

    private func addMachine(_ workload: RestoredWorkload, _ waiting: inout Pending) async throws {
        let present =
            plan.created.contains(workload.reference) ? try await repositories.machines.get(tenant, workload.name) : nil
        if present?.hasOwnDisk == true { return }
        let request = try await request(for: workload)
        guard let part = workload.part else {
            if present == nil { _ = try await createMachine(workload, request) }
            return
        }
        try await addVolumes(of: part, &waiting, withRoot: true) { spool in
            let machine = if let present { present } else { try await createMachine(workload, request) }
            try await source.catalog.gateway.installRootDisk(
                in: spool, of: machine.metadata.id, original: workload.original.metadata.id)
        }
    }

    /// Its request, with what its names and ids mean here.
    private func request(for workload: RestoredWorkload) async throws -> MachineRequest {
        var request = plan.request(for: workload)
        let (image, kernel) = try await StackArtifacts(archive: plan.archive).provide(for: workload.original.spec)
        request.annotations = try plan.names.annotations(request.annotations)
        request.image = "\(image)"
        request.kernel = kernel?.description
        for namespace in [\KernelSharing.network, \.ipc, \.pid] {
            guard let old = request.runtime?.kernelSharing?[keyPath: namespace] else { continue }
            let owner = plan.archive.manifest.machines.first { $0.resource.metadata.id == old }?.resource.metadata.name
            var id: MachineID?
            if let owner { id = try await repositories.machines.get(tenant, plan.names.name(owner)).metadata.id }
            request.runtime?.kernelSharing?[keyPath: namespace] = id
        }
        return request
    }

    private func createMachine(_ workload: RestoredWorkload, _ request: MachineRequest) async throws -> VirtualMachine {
        let requestID = context.requestID("")
        let routing = try await MachineRouting(context, request)
        var spec = try await MachineResolution(context).resolve(request, routing, tenant: tenant, requestID: requestID)
        routing.pin(&spec)
        spec.keepNames(of: workload.original.spec)
        plan.directories.authorize(&spec)
        spec.backups = try schedules.backups(workload.original.spec.backups)
        spec.snapshots = try schedules.snapshots(workload.original.spec.snapshots)
        func create(_ spec: MachineSpec) async throws -> (machine: VirtualMachine, operation: Operation) {
            try await MachineClaims(context: context).claiming(for: spec, in: tenant, on: node) {
                try await repositories.machines.create(
                    tenant, name: workload.name, labels: request.labels, spec: $0, node: node, requestID: requestID)
            }
        }
        let made: (machine: VirtualMachine, operation: Operation)
        do { made = try await create(spec) } catch let error as CoveyError
            where [.conflict, .invalid].contains(error.code)
        {
            // Its addresses are taken, or its network has others now. If they were not the cause, this fails again.
            for index in spec.networks.indices {
                spec.networks[index].address = nil
                spec.networks[index].address6 = nil
                spec.networks[index].mac = nil
            }
            made = try await create(spec)
        }
        // A start that fails during the creation would delete the VM.
        try await context.finish(made.operation, within: .seconds(600))
        return made.machine
    }

    private func addService(_ workload: RestoredWorkload, like original: ReplicatedService) async throws {
        let request = try await request(for: workload)
        let requestID = context.requestID("")
        let templates = TemplateResolution(context: context, tenant: tenant, requestID: requestID)
        var old = workload.original.spec
        old.volumes = request.volumes
        var template = try await templates.resolve(request, replacing: old)
        template.keepNames(of: old)
        plan.directories.authorize(&template)
        template.clusterPorts = try await MachineClaims(context: context).choosingFree(template.clusterPorts, on: nil)
        let version = ServiceVersion(
            number: 1, machine: template, imageDigest: try await templates.imageDigest(of: template))
        var spec = ServiceSpec(replicas: 0, current: version)
        try ServiceSettings(of: original.spec).apply(to: &spec)
        spec.replicas = 0
        spec.backups = try schedules.backups(original.spec.backups)
        var status = ServiceStatus()
        let restored = plan.archive.manifest.volumes.map(\.resource.metadata.name)
        status.volumes = original.status.volumes.filter(restored.contains).map(plan.names.volume).sorted()
        let metadata = Metadata(
            id: context.ids.next(ReplicatedService.self), name: workload.name, tenant: "\(tenant)",
            labels: request.labels,
            createdAt: repositories.now())
        _ = try await repositories.services.create(
            ReplicatedService(metadata: metadata, spec: spec, status: status), requestID: requestID)
    }
}
