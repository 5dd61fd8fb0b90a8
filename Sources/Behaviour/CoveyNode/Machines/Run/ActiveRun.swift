internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Logging
internal import Synchronization

/// A launched or adopted VMM, with its guest session and its background tasks.
///
/// Only the worker changes the state and the session. API calls read them, and add exec recorders.
final class ActiveRun: Sendable {
    /// An exec has exited, and all its output is on disk.
    struct ExecRecorded: WorkerMessage {
        let exec: String
        let code: Int32
    }

    private struct Shared {
        var state: RunStateMachine
        var session: (any GuestSession)?
        var memory: SharedDescriptor?
        var environment: [String: String] = [:]
        var recorders: [String: Task<Int32?, Never>] = [:]
        var tasks: [Int: Task<Void, Never>] = [:]
        var lastTask = 0
        var member: MemberVMM?
        var isPausedForBackup = false
        var isFrozenForPause = false
    }

    let generation: Int64
    private let own: any RunningVMM
    let link: GuestLink
    private let mailbox: Mailbox<Envelope>
    private let clock: NodeClock
    private let logger: Logger
    private let shared: Mutex<Shared>

    /// - Parameter memory: A template's memory, which other VMs can share for as long as a run holds it.
    init(
        _ vmm: any RunningVMM, generation: Int64, link: GuestLink, memory: SharedDescriptor?, of vm: MachineContext
    ) {
        self.generation = generation
        own = vmm
        self.link = link
        mailbox = vm.mailbox
        clock = vm.clock
        logger = vm.logger
        shared = Mutex(Shared(state: RunStateMachine(at: vm.clock.uptime()), memory: memory))
    }

    /// What the worker acts on. While the run's kernel is shared, that is only its own part.
    var vmm: any RunningVMM { member ?? own }

    /// Nil while it has a kernel of its own.
    var member: MemberVMM? {
        own as? MemberVMM ?? shared.withLock { $0.member }.flatMap { $0.kernel.isGone ? nil : $0 }
    }

    /// Makes a run with its own VMM the first member of a shared kernel, for as long as that exists.
    func share(as member: MemberVMM) {
        shared.withLock { $0.member = member }
        spawn {
            for await case .exited(let exit) in member.events where !member.kernel.hasExited {
                self.post(VMMEvent.exited(exit))
            }
        }
    }

    var state: RunStateMachine { shared.withLock { $0.state } }

    var session: (any GuestSession)? {
        get { shared.withLock { $0.session } }
        set { shared.withLock { $0.session = newValue } }
    }

    /// Variables to add to each new process, because the guest was configured as another VM.
    var environment: [String: String] {
        get { shared.withLock { $0.environment } }
        set { shared.withLock { $0.environment = newValue } }
    }

    /// The session, once the workload has started.
    var servingSession: (any GuestSession)? { shared.withLock { $0.state.isServing ? $0.session : nil } }

    /// The time since ``RunStateMachine/begunAt``.
    var age: Duration { clock.uptime() - state.begunAt }

    func on(_ event: RunStateMachine.Event) -> [RunStateMachine.Effect] {
        let now = clock.uptime()
        return shared.withLock { $0.state.on(event, at: now) }
    }

    func note(_ fact: RunStateMachine.Fact) {
        let now = clock.uptime()
        shared.withLock { $0.state.note(fact, at: now) }
    }

    /// Records that the worker has paused or resumed the vCPUs.
    func setPaused(_ isPaused: Bool) {
        note(.paused(isPaused))
        link.pause(isPaused)
    }

    /// Whether a stack's backup has stopped its CPUs, or is about to. The worker must not resume them.
    var isPausedForBackup: Bool {
        get { shared.withLock { $0.isPausedForBackup } }
        set {
            shared.withLock { $0.isPausedForBackup = newValue }
            if !newValue { post(Reconcile()) }
        }
    }

    /// Whether a pause has frozen the workload before it stopped the CPUs, so that these can run for a VM that joins.
    var isFrozenForPause: Bool {
        get { shared.withLock { $0.isFrozenForPause } }
        set { shared.withLock { $0.isFrozenForPause = newValue } }
    }

    /// Whether the guest cannot respond because its disks are being copied.
    var isHeld: Bool { (vmm as? any HoldingVMM)?.isHeld == true }

    /// Whether the guest's memory is a template's.
    func sharesMemory() async throws -> Bool { try await (vmm as? any TemplateVMM)?.template() != nil }

    /// Sends the worker a message, which it drops if this run is over by then.
    func post(_ message: some WorkerMessage) { mailbox.post(Envelope(message, run: generation)) }

    /// Starts a task that is cancelled and awaited when the run ends.
    @discardableResult
    func spawn(_ body: @escaping @Sendable () async -> Void) -> Task<Void, Never> {
        shared.withLock { shared in
            shared.lastTask += 1
            let task = Task { [number = shared.lastTask] in
                await body()
                self.shared.withLock { $0.tasks[number] = nil }
            }
            shared.tasks[shared.lastTask] = task
            return task
        }
    }

    /// Repeats a request to the guest in the background until it succeeds. `limit` is also the pause between tries.
    func spawnRetrying(
        _ what: String, within limit: Duration, _ request: @escaping @Sendable () async throws -> Void
    ) -> Task<Void, Never> {
        spawn { [clock, logger] in
            while !Task.isCancelled {
                do { return try await withDeadline(limit, what, operation: request) } catch {
                    logger.debug("guest request failed", metadata: ["request": "\(what)", "error": "\(error)"])
                }
                do { try await clock.sleep(limit) } catch { return }
            }
        }
    }

    /// Records an exec's output until it exits.
    ///
    /// - Parameter stream: The stream of a new exec, ignored if that has a recorder already. Nil attaches to the exec,
    ///   and replaces the recorder of an earlier session.
    func record(_ channel: ExecChannel, _ session: any GuestSession, stream: (any GuestExecStream)? = nil) {
        let exec = channel.id
        shared.withLock { shared in
            guard stream == nil || shared.recorders[exec] == nil else { return }
            shared.recorders[exec]?.cancel()
            shared.recorders[exec] = Task<Int32?, Never> {
                guard let code = await self.keepRecording(channel, session, stream) else { return nil }
                self.post(ExecRecorded(exec: exec, code: code))
                return code
            }
        }
    }

    /// Attaches again after every failure, for as long as the session lasts. The next session starts its own recorders.
    private func keepRecording(
        _ channel: ExecChannel, _ session: any GuestSession, _ first: (any GuestExecStream)?
    ) async -> Int32? {
        let backoff = Backoff(first: .milliseconds(100), ceiling: .seconds(30))
        var (stream, failures) = (first, 0)
        while true {
            do { return try await channel.record(session, stream.take()) } catch {
                let metadata: Logger.Metadata = ["exec": "\(channel.id)", "error": "\(error)"]
                guard !Task.isCancelled, await session.isOpen() else {
                    logger.debug("recording interrupted", metadata: metadata)
                    return nil
                }
                if (error as? CoveyError)?.code == .notFound {
                    logger.warning("the guest does not know a recorded process", metadata: metadata)
                    return await giveUp(channel)
                }
                logger.warning("recording failed; retrying", metadata: metadata)
            }
            failures += 1
            do { try await clock.sleep(backoff.delay(attempt: failures)) } catch { return nil }
        }
    }

    /// Ends the journal of an exec that the guest never started or has forgotten, so that no client waits for it.
    private func giveUp(_ channel: ExecChannel) async -> Int32? {
        guard channel.id != mainExecID else { return nil }
        do { try await channel.lose("the guest agent has no record of this process", code: 125) } catch {
            logger.warning("cannot end a journal", metadata: ["exec": "\(channel.id)", "error": "\(error)"])
        }
        return nil
    }

    /// The task that records an exec. It returns the exit code, or nil if it was interrupted.
    func recorder(of exec: String) -> Task<Int32?, Never>? { shared.withLock { $0.recorders[exec] } }

    var recorders: [Task<Int32?, Never>] { shared.withLock { Array($0.recorders.values) } }

    func removeRecorder(of exec: String) { shared.withLock { $0.recorders[exec] = nil } }

    /// Releases everything except the VMM.
    func release() async {
        let tasks = shared.withLock { $0.tasks.sorted { $0.key < $1.key }.map(\.value) }
        let recorders = recorders
        for task in tasks { task.cancel() }
        for recorder in recorders { recorder.cancel() }
        await session?.close()
        for task in tasks { await task.value }
        for recorder in recorders { _ = await recorder.value }
        shared.withLock { $0.memory = nil }
        if let member {
            member.detach()
            await own.detach()
        }
    }
}

extension GuestSession {
    /// False once the session has ended; a guest that is only slow still has one.
    fileprivate func isOpen() async -> Bool {
        do { try await ping() } catch { return (error as? CoveyError)?.code == .deadline }
        return true
    }
}
