internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import GRPCCore
internal import SwiftProtobuf

/// Creates a VM from a backup, with the caller's permissions and quota.
///
/// All data is downloaded and checked before the first resource is created. The root disk becomes an image, so the VM needs
/// nothing of the image that it once had.
struct BackupRestore: Sendable {
    let manifest: BackupManifest
    let catalog: BackupCatalog
    private let found: BackupCatalog.Found
    private let call: ServerContext
    private let progress: @Sendable (OperationStage) -> Void

    var backup: Backup { found.stored.backup }
    var context: ServiceContext { catalog.context }
    var tenant: Tenant { catalog.tenant }
    private var repositories: Repositories { context.repositories }
    private var node: NodeID { context.settings.node }

    /// Finds a backup and reads its manifest.
    init(
        _ reference: String, in store: String, _ catalog: BackupCatalog, call: ServerContext,
        progress: @escaping @Sendable (OperationStage) -> Void
    ) async throws {
        self.catalog = catalog
        self.call = call
        self.progress = progress
        found = try await catalog.find(reference, in: store)
        manifest = try await catalog.gateway.engine.manifest(of: found.stored, in: found.access)
        let here = catalog.context.settings.architecture
        guard manifest.architecture == here else {
            throw CoveyError(
                .unsupported, "the backup is for \(manifest.architecture.rawValue), but this node is \(here.rawValue)")
        }
    }

    /// Creates the VM, stopped, and registers the removal of all that it creates.
    func create(_ plan: inout RestorePlan, undo: UndoList) async throws -> VirtualMachine {
        try await context.withSpool("root.img") { disks in
            try await context.withSpool("vmlinux") { kernel in
                try await catalog.gateway.download(
                    found.stored, manifest.contents, from: found.access, disks: disks,
                    kernel: plan.newKernel == nil ? nil : kernel
                ) { [progress, total = backup.size.bytes] in
                    progress(
                        OperationStage(
                            name: "download", state: .running, done: min($0, total), total: total, unit: "bytes"))
                }
                if let name = plan.newKernel { try await addKernel(name, from: kernel, undo) }
            }
            // The image's build removes the whole spool.
            try await addVolumes(plan, from: disks, undo)
            try await addImage(plan, from: disks, undo)
        }
        progress(OperationStage(name: "create", state: .running))
        try await addNetworks(plan, undo)
        return try await addMachine(&plan.machine, undo)
    }

    func start(_ machine: VirtualMachine) async throws -> Operation {
        let request = Covey_V1_StartVirtualMachineRequest.with {
            $0.tenant = "\(tenant)"
            $0.name = "\(machine.metadata.id)"
        }
        return try Operation(
            try await VirtualMachineService(context: context).start(request: request, context: call).operation)
    }

    private func addKernel(_ name: String, from spool: SpoolToken, _ undo: UndoList) async throws {
        progress(OperationStage(name: "kernel", state: .running))
        let kernels = repositories.kernels
        let made = try await kernels.create(
            tenant, name: name,
            spec: KernelSpec(source: "\(spool)", isDefault: false, architecture: manifest.architecture),
            node: node, requestID: context.requestID(""))
        undo.add {
            try await remove {
                try await kernels.requestRemoval(made.kernel.metadata.id, node: node, requestID: $0).operation
            }
        }
        try await context.finish(made.operation)
    }

    private func addVolumes(_ plan: RestorePlan, from spool: SpoolToken, _ undo: UndoList) async throws {
        for (index, volume) in plan.volumes.enumerated() {
            let metadata = Metadata(
                id: context.ids.next(Volume.self), name: volume.name, tenant: "\(tenant)", labels: volume.labels,
                createdAt: repositories.now())
            undo.add {
                try await remove {
                    try await repositories.volumes.requestRemoval(metadata.id, node: node, requestID: $0).operation
                }
            }
            try await catalog.gateway.addVolume(index, in: spool, metadata, format: volume.format)
        }
    }

    private func addImage(_ plan: RestorePlan, from spool: SpoolToken, _ undo: UndoList) async throws {
        progress(OperationStage(name: "root disk", state: .running))
        var choices = ImageChoices()
        choices.restored = manifest.configuration
        let spec = ImageSpec(
            source: .upload(name: spool.name, token: spool.token, choices: choices), architecture: manifest.architecture
        )
        let made = try await repositories.images.create(
            tenant, name: plan.machine.request.image, spec: spec, node: node, requestID: context.requestID(""))
        undo.add {
            try await remove {
                try await repositories.images.requestRemoval(made.image.metadata.id, node: node, requestID: $0)
                    .operation
            }
        }
        try await context.finish(made.operation)
    }

    private func addNetworks(_ plan: RestorePlan, _ undo: UndoList) async throws {
        for network in plan.networks {
            _ = try await NetworkService(context: context).create(
                request: Covey_V1_CreateNetworkRequest(network, tenant: "\(tenant)", requestID: ""), context: call)
            undo.add { try await repositories.networks.remove(tenant, network.name, requestID: context.requestID("")) }
        }
    }

    private func addMachine(_ machine: inout RestoredMachine, _ undo: UndoList) async throws -> VirtualMachine {
        func submit(_ request: MachineRequest) async throws -> Covey_V1_VirtualMachineMutation {
            try await VirtualMachineService(context: context).create(
                request: Covey_V1_CreateVirtualMachineRequest(request, tenant: "\(tenant)", requestID: ""),
                context: call)
        }
        let made: Covey_V1_VirtualMachineMutation
        do { made = try await submit(machine.request) } catch let error as CoveyError
            where error.code == .conflict || error.code == .denied
        {
            // The original may still have them. If they were not the cause, this fails again.
            guard machine.dropPorts(because: error.message) else { throw error }
            made = try await submit(machine.request)
        }
        let created = try VirtualMachine(made.virtualMachine)
        undo.add { try await delete(created) }
        // A container is created with ports that are taken, but would not start.
        let taken = created.spec.unclaimedPorts
        guard !taken.isEmpty else { return created }
        machine.note(unpublished: taken, because: "another VM has them")
        _ = try await repositories.machines.updateSpec(created.metadata.id) { $0.unclaimedPorts = [] }
        return try await repositories.machines.get(created.metadata.id)
    }

    private func delete(_ machine: VirtualMachine) async throws {
        _ = try await ifFound {
            try await repositories.machines.updateSpec(machine.metadata.id) { spec in
                spec.wanted = .stopped
                spec.stopMode = .powerOff
                spec.markDeleted(because: .failedCreation)
            }
        }
        _ = try await ifFound {
            try await withDeadline(.seconds(300), "deleting vm \(machine.metadata.name)") {
                try await context.wait(for: machine) { _ in false }
            }
        }
    }

    /// Waits for a removal, given its request id. What is gone already is no error.
    private func remove(_ request: (String) async throws -> Operation) async throws {
        _ = try await ifFound { try await context.finish(request(context.requestID("")), within: .seconds(300)) }
    }
}
