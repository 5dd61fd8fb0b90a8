internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Synchronization

/// Captures the memory and disk of a running VM, for a fork or a snapshot.
///
/// Both become immutable, and the VM continues from them in its next run. A snapshot of a VM that has written little
/// copies them instead, and the run continues. The ``ForkJob`` does the rest.
final class CaptureJob: MachineJob {
    enum Output: Hashable, Sendable {
        case handedOver(SuspendedRun)
        case copied(TemplateID, pausedAt: Timestamp)
    }

    let vm: MachineContext
    let task = JobTask()
    private let saved: SavedMemory
    private let templates: Templates
    private let files: SnapshotFiles
    private let layers: DiskLayers
    private let rollback: SaveRollback
    private let fork: ForkJob
    private let preflight: ForkPreflight
    private let volumes: ForkVolumes
    private let joints: JointCaptures
    /// Set once a rollback has begun: the guest may have run since, so a redelivered success is void.
    private var failure: CoveyError?

    init(
        _ vm: MachineContext, saved: SavedMemory, templates: Templates, files: SnapshotFiles, layers: DiskLayers,
        rollback: SaveRollback, fork: ForkJob, volumes: ForkVolumes, joints: JointCaptures, preflight: ForkPreflight
    ) {
        self.vm = vm
        self.saved = saved
        self.templates = templates
        self.files = files
        self.layers = layers
        self.rollback = rollback
        self.fork = fork
        self.volumes = volumes
        self.joints = joints
        self.preflight = preflight
    }

    /// Returns whether to plan again.
    func start(_ machine: VirtualMachine) async throws -> Bool {
        guard let run = vm.run, !run.state.isSaving, let request = machine.pendingFork else { return false }
        // A paused guest cannot respond. It flushed its disks when it was paused.
        let isPaused = run.state.isPaused
        let session = isPaused ? nil : run.servingSession
        guard isPaused || session != nil else { return try await waitForAgent(run, request) }
        let (vmm, record): (any TemplateVMM, RunRecord)
        let joint: JointCapture?
        do {
            joint = try joints.capture(for: request)
            (vmm, record) = try await preflight.check(machine, run, session, request)
        } catch let error where !error.stopsWorker {
            try await rollback.failFork(request, CoveyError.wrapping(error))
            return true
        }
        if machine.spec.startsCold {
            // This run was the cold start; the next one must restore the memory.
            try await vm.store.updateSpec { spec in
                if spec.restartRequest == machine.spec.restartRequest { spec.startsCold = false }
            }
        }
        failure = nil
        run.note(.saving(true))
        launch(in: run) { [vm, saved, templates, files, layers, volumes] in
            let (directory, limit) = (templates.directory(request.template), machine.saveLimit)
            let pausedAt = Mutex(vm.clock.now())
            let devices = try await vm.pool.run { try directory.begin() }
            let quiesce = { @Sendable in
                joint?.note(.ready, of: vm.id)
                try await joint?.waitForStack(at: .ready)
                pausedAt.withLock { $0 = vm.clock.now() }
                // The freeze takes at most two seconds, but a starved guest begins it late.
                try await session?.freeze(within: .seconds(20))
                run.link.pause(true)
                run.session?.listen(false)
                try vm.faults.reach("fork.begun")
            }
            var (record, size) = (record, ByteCount(0))
            let memory: SharedDescriptor?
            if request.isSnapshot {
                // A cold restore has only the disk.
                try await session?.flushIfSupported(within: limit)
                try await quiesce()
                // A snapshot must survive a host reboot, so its memory goes to disk while the VM is paused.
                let state = try await vm.pool.run { try saved.directory.begin() }
                let copyVolumes = { [mounted = record.spec.volumes] in
                    try await files.volumes.capture(request.template, of: machine, mounted: mounted, vm.store)
                }
                // A VMM cannot save again until it has been resumed, so a paused VM always gets a new one.
                if !isPaused, try await layers.canBranch(machine) {
                    // A VMM that is paused first keeps its disks open. The save fails unless they are flushed.
                    try await withWorkDeadline(limit, "pausing the VM") { try await vmm.pause() }
                    try await vmm.save(to: state, within: limit)
                    try await copyVolumes()
                    _ = try await saved.commit(saved.directory, state, record, syncsLater: true, within: limit)
                    return .copied(request.template, pausedAt: pausedAt.withLock { $0 })
                }
                memory = try await vmm.save(to: state, devices: devices, within: limit)
                try await copyVolumes()
                size = try await saved.commit(saved.directory, state, record, syncsLater: true, within: limit)
                record.ownsMemory = true
            } else {
                memory = try await vmm.becomeTemplate(devices: devices, within: limit, calm: quiesce).memory
                joint?.note(.paused, of: vm.id)
                try await volumes.copy(record.spec.volumes, of: machine, for: request)
                try await joint?.copyVolumes(vm.id)
                try await joint?.waitForStack(at: .paused)
            }
            if let memory { try await templates.keep(memory, as: request.template) }
            try vm.faults.reach("fork.written")
            let deviceSize = try await saved.commit(directory, devices, record, within: limit)
            try vm.faults.reach("fork.kept")
            return .handedOver(
                SuspendedRun(
                    runGeneration: run.generation, at: pausedAt.withLock { $0 }, size: max(size, deviceSize),
                    template: request.template, copiesMemory: memory == nil))
        }
        return false
    }

    func finish(_ result: Result<Output, CoveyError>) async throws {
        vm.run?.note(.saving(false))
        switch (result, failure) {
        case (.failure(let error), _), (.success, let error?): try await fail(error)
        case (.success(.handedOver(let suspended)), nil): try await captureDisk(suspended)
        case (.success(.copied(let template, let pausedAt)), nil): try await copyDisk(template, pausedAt: pausedAt)
        }
    }

    private func waitForAgent(_ run: ActiveRun, _ request: ForkRequest) async throws -> Bool {
        let left = WorkClock.remaining(of: vm.settings.readyLimit, after: run.age)
        if left > .zero {
            vm.alarms.wake(after: left)
            return false
        }
        let error = CoveyError(
            .deadline, "the guest agent did not respond, so copies could not be given their own identity",
            remedy: "check the console log: covey logs --console")
        try await rollback.failFork(request, error)
        return true
    }

    private func captureDisk(_ suspended: SuspendedRun) async throws {
        let source = try await vm.store.load()
        let isSnapshot = source.pendingFork.map { $0.isSnapshot && $0.template == suspended.template } ?? false
        let template = suspended.copiesMemory && !isSnapshot ? nil : suspended.template
        // On redelivery, the write below may have succeeded with only its response lost.
        if let template, source.status.suspended != suspended {
            do {
                if isSnapshot {
                    try await files.capture(template, of: source, memory: saved.directory, at: suspended.at, vm.store)
                } else {
                    try await layers.freeze(source, for: template, sharingWith: vm.layout.templateDisk(template))
                }
            } catch let error where !(error is FaultInjected) {
                return try await fail(CoveyError.wrapping(error))
            }
            try vm.faults.reach("fork.layered")
        }
        let machine = try await vm.store.updateStatus { status in
            status.suspended = suspended
            if let template { status.forking = template }
        }
        try vm.faults.reach("fork.recorded")
        if template != nil { _ = try await fork.advance(machine) }
    }

    private func copyDisk(_ template: TemplateID, pausedAt: Timestamp) async throws {
        let source = try await vm.store.load()
        if source.pendingFork?.template != template {
            try await templates.remove(template)
        } else if source.status.forking != template {
            do {
                try await files.capture(
                    template, of: source, memory: saved.directory, at: pausedAt, keepsRun: true, vm.store)
            } catch let error where !(error is FaultInjected) { return try await fail(CoveyError.wrapping(error)) }
            try await vm.store.updateStatus { $0.forking = template }
            try vm.faults.reach("fork.recorded")
        }
        try await rollback.continueRun()
        fork.noteContinued(template, pausedAt: pausedAt)
    }

    private func fail(_ error: CoveyError) async throws {
        failure = error
        try await rollback.failSave(error)
    }
}
