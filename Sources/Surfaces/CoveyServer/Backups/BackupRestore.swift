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
    let source: BackupSource
    private let stored: StoredBackup
    private let call: ServerContext

    var backup: Backup { stored.backup }
    var context: ServiceContext { source.context }
    var tenant: Tenant { source.tenant }
    private var repositories: Repositories { context.repositories }

    /// Reads a backup's manifest.
    init(
        _ found: BackupCatalog.Found, _ catalog: BackupCatalog, call: ServerContext,
        progress: @escaping @Sendable (OperationStage) -> Void
    ) async throws {
        self.call = call
        source = BackupSource(catalog: catalog, access: found.access, progress: progress)
        stored = found.stored
        manifest = try await catalog.machineManifest(of: found)
        try source.check(manifest.architecture)
    }

    /// Creates the VM, stopped, and registers the removal of all that it creates.
    func create(_ plan: inout RestorePlan, undo: UndoList) async throws -> VirtualMachine {
        var selection: BackupSelection = BackupSelection(manifest.contents)
        selection.add(plan.directories.writes)
        var draft: RestoredMachine = plan.machine
        defer { plan.machine = draft }
        return try await context.withSpool("directories") { [plan, selection] directories in
            try await context.withSpool("vmlinux") { kernel in
                try await source.withDisks(
                    of: stored, selection, kernel: plan.newKernel == nil ? nil : kernel, directories: directories
                ) { disks in
                    if let name = plan.newKernel { try await addKernel(name, from: kernel, undo) }
                    // The image's build removes the whole spool.
                    try await addVolumes(plan, from: disks, undo)
                    try await addImage(plan, from: disks, undo)
                }
            }
            source.progress(OperationStage(name: "create", state: .running))
            try await addNetworks(plan, undo)
            let machine: VirtualMachine = try await addMachine(&draft, undo)
            for write in plan.directories.writes {
                let note: String? = try await plan.directories.carryOut(write, from: directories, undo: undo)
                if let note { draft.note(note) }
            }
            guard plan.schedule != nil || !machine.spec.shares.isEmpty else { return machine }
            _ = try await repositories.machines.updateSpec(machine.metadata.id) { spec in
                plan.directories.authorize(&spec)
                spec.backups = plan.schedule ?? spec.backups
            }
            return try await repositories.machines.get(machine.metadata.id)
        }
    }

    private func addKernel(_ name: String, from spool: SpoolToken, _ undo: UndoList) async throws {
        source.progress(OperationStage(name: "kernel", state: .running))
        let made = try await source.requestKernel(name, from: spool)
        undo.add { try await source.remove(made.kernel.metadata.id) }
        try await context.finish(made.operation)
    }

    private func addVolumes(_ plan: RestorePlan, from spool: SpoolToken, _ undo: UndoList) async throws {
        for (index, volume) in plan.volumes.enumerated() {
            let id = context.ids.next(Volume.self)
            undo.add { try await source.remove(id) }
            try await source.addVolume(index, in: spool, as: volume, id: id)
        }
    }

    private func addImage(_ plan: RestorePlan, from spool: SpoolToken, _ undo: UndoList) async throws {
        source.progress(OperationStage(name: "root disk", state: .running))
        let made = try await source.requestImage(plan.machine.request.image, from: spool, manifest.configuration)
        undo.add { try await source.remove(made.image.metadata.id) }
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
        if machine.hasFiles, !created.spec.files.isEmpty {
            _ = try await repositories.machines.updateStatus(created.metadata.id) { $0.hasFiles = true }
        }
        // A start that fails during the creation would delete the VM. One that waits for a node cannot fail yet.
        if created.status.node != nil { try await context.finish(Operation(made.operation), within: .seconds(600)) }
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
}

extension ServiceContext {
    func start(_ machine: VirtualMachine, call: ServerContext) async throws -> Operation {
        let request = Covey_V1_StartVirtualMachineRequest.with {
            $0.tenant = machine.metadata.tenant
            $0.name = "\(machine.metadata.id)"
        }
        return try Operation(
            try await VirtualMachineService(context: self).start(request: request, context: call).operation)
    }
}

extension BackupSelection {
    mutating func add(_ writes: [RestoredDirectories.Write]) {
        for source in writes.compactMap(\.source) { directories[source.index] = source.directory.size }
    }
}
