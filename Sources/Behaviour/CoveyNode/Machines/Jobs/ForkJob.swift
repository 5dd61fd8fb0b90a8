internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM

/// Completes a fork or snapshot after the ``CaptureJob``: creates the copies or syncs the snapshot, stores the outcome,
/// and removes the template.
final class ForkJob: MachineJob, ProgressHook, RunObserver {
    /// How long the outcome waits for the source's guest to respond again.
    private static let sourceLimit = Duration.seconds(30)

    let vm: MachineContext
    let task = JobTask()
    private let saved: SavedMemory
    private let templates: Templates
    private let files: SnapshotFiles
    private let snapshots: SnapshotRecorder
    private let copies: ForkCopies
    /// The fork in progress, with its outcome once the task has finished.
    private var current: (template: TemplateID, outcome: ForkOutcome?)?
    /// When the source was paused, and whether its memory had to be copied.
    private var pause: (template: TemplateID, at: Timestamp, copiedMemory: Bool)?
    private var downtime: Duration?

    init(
        _ vm: MachineContext, saved: SavedMemory, templates: Templates, files: SnapshotFiles,
        snapshots: SnapshotRecorder, copies: ForkCopies
    ) {
        self.vm = vm
        self.saved = saved
        self.templates = templates
        self.files = files
        self.snapshots = snapshots
        self.copies = copies
    }

    /// The memory that the source continues with. If a host reboot lost it, the fork fails and the result is nil.
    func openSource(_ template: TemplateID, _ suspended: SuspendedRun) async throws -> KeptRun? {
        let directory = suspended.copiesMemory ? saved.directory : templates.directory(template)
        do {
            let memory = suspended.copiesMemory ? nil : try await templates.memory(of: template)
            let record = try await vm.pool.run { [boot = vm.node.bootID] in try directory.read($0, boot: boot) }
            // Memory that was shared with an earlier template has been copied.
            pause = (template, suspended.at, suspended.copiesMemory || record.template != nil)
            let isShared = !suspended.copiesMemory && record.ownsMemory != true
            return KeptRun(directory, record, memory, template: isShared ? template : nil)
        } catch let error as CoveyError where error.code == .corrupt || error.code == .notFound {
            await abort()
            try await files.abandon(template)
            try await vm.store.record(ForkOutcome(template: template, error: error))
            try await templates.remove(template)
            return nil
        }
    }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        guard case .thawed(let machine) = milestone, let pause, machine.status.forking == pause.template else { return }
        downtime = .milliseconds(vm.clock.now().milliseconds - pause.at.milliseconds)
    }

    /// Notes that the source of a snapshot runs again, in the same VMM.
    func noteContinued(_ template: TemplateID, pausedAt: Timestamp) {
        pause = (template, pausedAt, false)
        downtime = .milliseconds(vm.clock.now().milliseconds - pausedAt.milliseconds)
    }

    func advance(_ machine: VirtualMachine) async throws -> Bool {
        guard let template = machine.status.forking else { return try await handleStoppedSource(machine) }
        guard let request = machine.spec.fork, request.template == template else {
            return try await rollBack(template, machine)
        }
        if let outcome = current?.outcome { return try await complete(machine, request, outcome) }
        guard current?.template != template else { return false }
        // Syncing a snapshot must not delay the source's restore.
        if request.isSnapshot && machine.status.suspended?.template == template { return false }
        current = (template, nil)
        launch { [files, copies] in
            if request.isSnapshot { try await files.sync(template, within: machine.saveLimit) }
            return try await copies.create(machine, request)
        }
        return false
    }

    func finish(_ result: Result<ForkOutcome, CoveyError>) {
        guard let template = current?.template else { return }
        switch result {
        case .success(let outcome): current = (template, outcome)
        case .failure(let error): current = (template, ForkOutcome(template: template, error: error))
        }
    }

    /// Handles a request for a VM that has no run to capture.
    private func handleStoppedSource(_ machine: VirtualMachine) async throws -> Bool {
        guard let request = machine.pendingFork, vm.run == nil, machine.status.suspended?.template == nil,
            machine.status.isDown
        else { return false }
        if request.isSnapshot { return try await snapshots.captureStopped(machine, request) }
        // A suspended VM is forked once it resumes, unless its start has failed.
        guard machine.status.suspended == nil || machine.status.phase == .failed else { return false }
        let error = CoveyError(
            .conflict, "vm \(machine.metadata.name) stopped before it was forked", remedy: machine.notRunningRemedy)
        try await saved.discardCapture(request, of: machine)
        try await vm.store.record(ForkOutcome(template: request.template, error: error))
        return true
    }

    /// Undoes a cancelled fork.
    private func rollBack(_ template: TemplateID, _ machine: VirtualMachine) async throws -> Bool {
        await abort()
        // VMs created from an existing snapshot stay.
        if try await files.snapshot(template) == nil { try await copies.delete(from: template) }
        try await vm.store.discardVolumes(of: template)
        // The source has yet to be restored from the template; a later turn removes it.
        if machine.status.suspended?.template == template { return false }
        try await templates.remove(template)
        try await vm.store.updateStatus { if $0.forking == template { $0.forking = nil } }
        return true
    }

    /// Stores the outcome, once the source runs again too.
    private func complete(
        _ machine: VirtualMachine, _ request: ForkRequest, _ outcome: ForkOutcome
    ) async throws -> Bool {
        guard machine.status.suspended?.template != outcome.template else { return false }
        if let run = vm.run, !run.state.isServing, !run.state.isPaused, run.age < Self.sourceLimit {
            vm.alarms.wake(after: Self.sourceLimit - run.age)
            return false
        }
        var outcome = outcome
        if let pause, pause.template == outcome.template {
            outcome.copiedMemory = pause.copiedMemory
            outcome.stoodStillMilliseconds = downtime?.wholeMilliseconds
        }
        (current, pause, downtime) = (nil, nil, nil)
        try vm.faults.reach("fork.made")
        if request.isSnapshot {
            if let error = outcome.error {
                try await snapshots.fail(request, error)
            } else {
                try await snapshots.markReady(request, outcome)
            }
        }
        try await vm.store.record(outcome)
        try vm.faults.reach("fork.stored")
        try await templates.remove(outcome.template)
        return true
    }

    private func abort() async {
        await cancel()
        current = nil
    }
}

extension MachineWriter {
    /// Stores how a fork or snapshot ended.
    func record(_ outcome: ForkOutcome) async throws {
        try await discardVolumes(of: outcome.template)
        try await updateStatus { status in
            status.forked = outcome
            if status.forking == outcome.template { status.forking = nil }
            if status.suspended?.template == outcome.template { status.suspended = nil }
        }
    }
}
