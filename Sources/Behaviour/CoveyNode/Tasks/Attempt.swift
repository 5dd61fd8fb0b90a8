internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// Runs a task's command in its VM, and collects its files. Another daemon can continue it at any point.
struct Attempt: Sendable {
    /// The most that one attempt may collect.
    static let fileLimit = ByteCount.gibibytes(1)

    private let assignment: TaskAssignment
    private let vm: MachineContext
    private let agent: NodeAgent
    private var outputs: TaskOutputs { agent.taskOutputs }

    init(_ assignment: TaskAssignment, in vm: MachineContext, agent: NodeAgent) {
        (self.assignment, self.vm, self.agent) = (assignment, vm, agent)
    }

    /// Returns whether a result is saved; otherwise the VM is going down. Errors: those that may pass.
    func run() async throws -> Bool {
        if try await outputs.result(of: assignment) != nil { return true }
        let generation: Int64
        do {
            generation = try await agent.runningWorker(vm.id).session(within: vm.settings.readyLimit).generation
        } catch let error as CoveyError where error.code == .deadline {
            return try await save(AttemptResult(.lost, message: "its guest agent does not respond"))
        } catch let error as CoveyError where error.code == .conflict {
            guard try await vm.store.load().spec.wanted == .paused else { return false }
            throw error
        }
        guard let run = vm.run, run.generation == generation else { return false }
        // In this order: once the store says that it has started, the guard must be able to end it.
        try await agent.heartbeat?.fence(.cover(run.vmm.handle.processName))
        guard let startedAt = try await ifFound({ try await vm.store.start(assignment) }) else { return false }
        var result: AttemptResult
        do {
            try await outputs.begin(assignment, in: vm.id)
            result = try await execute(since: startedAt)
        } catch let error as CoveyError where error.resource?.kind == "program" {
            result = AttemptResult(.failed, exitCode: error.code == .notFound ? 127 : 126, message: error.message)
        }
        // A command that is ended by its VM's shutdown has not finished its work, whatever its exit code.
        guard let machine = try await undisturbed(run) else { return false }
        if result.outcome != .lost { result.keep(try await collect(from: machine)) }
        if result.files.contains(where: { $0.error != nil }), try await undisturbed(run) == nil { return false }
        return try await save(result)
    }

    private func save(_ result: AttemptResult) async throws -> Bool {
        try await outputs.save(result, of: assignment)
        try vm.faults.reach("task.saved")
        return true
    }

    /// The VM; nil if its run has ended or is about to.
    private func undisturbed(_ run: ActiveRun) async throws -> VirtualMachine? {
        let machine = try await vm.store.load()
        let (spec, status) = (machine.spec, machine.status)
        let isStopping = spec.wanted == .stopped || spec.hold != nil || spec.restartRequest > status.observedRestart
        return vm.run === run && !run.state.isGoingDown && !isStopping ? machine : nil
    }

    private func execute(since startedAt: Timestamp) async throws -> AttemptResult {
        let journal = Journal(folder: vm.layout.journal(vm.id, exec: TaskAssignment.exec))
        let deadline = assignment.timeoutMilliseconds.map { startedAt.advanced(by: .milliseconds($0)) }
        let marker = "\(outputs.directory(assignment.task, assignment.attempt))/timed-out"
        let isOpen = agent.channels.channels(vm.id).contains { $0.id == TaskAssignment.exec }
        // The guest forgets a command whose end has been recorded, and would run it again.
        var code = isOpen ? nil : try await vm.pool.run { try journal.ending() }
        if code == nil {
            var request = GuestExecRequest(id: TaskAssignment.exec, program: assignment.program)
            request.isCommand = true
            let channel = try await agent.exec(vm.id, request)
            try vm.faults.reach("task.started")
            code = try await withThrowingTaskGroup(of: Int32?.self) { group in
                group.addTask { try await channel.waitForExit() }
                if let deadline { group.addTask { try await enforce(deadline, marker: marker) } }
                defer { group.cancelAll() }
                return try await group.next() ?? nil
            }
        }
        if let limit = assignment.timeoutMilliseconds, try await vm.pool.run({ fileExists(marker) }) {
            return AttemptResult(
                .timedOut, exitCode: 124,
                message: "the command did not finish within \(Duration.milliseconds(limit).text)")
        }
        guard let code else { return AttemptResult(.lost, message: "its guest agent has exited") }
        return AttemptResult(code == 0 ? .succeeded : .failed, exitCode: code)
    }

    /// Sends the stop signal at the deadline, and SIGKILL after the stop timeout. Returns if the command survives both.
    private func enforce(_ deadline: Timestamp, marker: String) async throws -> Int32? {
        try await vm.clock.sleep(max(deadline.since(vm.clock.now()), .zero))
        try await vm.pool.run { try writeFileAtomically(marker, []) }
        let machine = try await vm.store.load()
        let image = try await agent.imageConfiguration(of: machine)
        let stopSignal = (machine.spec.runtime?.stopSignal ?? image.stopSignal).flatMap(LinuxSignal.number) ?? SIGTERM
        for (signal, grace) in [(stopSignal, machine.spec.stopTimeout), (SIGKILL, .seconds(5))] {
            do {
                try await withDeadline(.seconds(10), "signalling the command") {
                    try await agent.signal(vm.id, exec: TaskAssignment.exec, signal)
                }
            } catch is CoveyError {
                // The command has just ended, or the guest does not respond. Either way the VM is about to go.
            }
            try await vm.clock.sleep(grace)
        }
        return nil
    }

    private func collect(from machine: VirtualMachine) async throws -> [CollectedPath] {
        guard !assignment.collect.isEmpty else { return [] }
        let allowance = try await vm.store.storageAllowance(of: machine.metadata.tenant)
        var (collected, total) = ([CollectedPath](), Int64(0))
        for (index, path) in assignment.collect.enumerated() {
            let archive = "\(outputs.directory(assignment.task, assignment.attempt))/\(index).tar"
            do {
                let size = try await pack(path, of: machine, into: archive) { [total] size in
                    try allowance?.check(total + size, for: "it")
                    guard total + size > Self.fileLimit.bytes else { return }
                    throw CoveyError(.exhausted, "an attempt may collect at most \(Self.fileLimit.rounded)")
                }
                total += size
                collected.append(CollectedPath(path: path, size: ByteCount(size)))
            } catch {
                try Task.checkCancellation()
                try await vm.pool.run { try removeFile(archive) }
                collected.append(CollectedPath(path: path, error: CoveyError.wrapping(error).message))
            }
        }
        return collected
    }

    /// - Parameter admit: Throws if the archive may not grow to a size.
    private func pack(
        _ path: String, of machine: VirtualMachine, into archive: String,
        admit: @escaping @Sendable (Int64) throws -> Void
    ) async throws -> Int64 {
        let file = try await vm.pool.run { SharedDescriptor(try openFile(archive, [.writeOnly, .create, .truncate])) }
        try await withWorkDeadline(.seconds(900), "collecting \(path)") {
            try await agent.stream(machine, .pack(PackWish(path: path, followsLink: true)), input: { nil }) { piece in
                guard case .bytes(let bytes) = piece else { return }
                try await vm.pool.run {
                    try admit(try FileFacts(descriptor: file.raw).size + Int64(bytes.count))
                    try writeAll(file.raw, bytes)
                }
            }
        }
        return try await vm.pool.run {
            try check("fsync", archive) { fsync(file.raw) }
            return try FileFacts(descriptor: file.raw).size
        }
    }
}
