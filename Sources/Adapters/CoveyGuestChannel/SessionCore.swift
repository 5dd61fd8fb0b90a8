internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// The shell around ``HostSideSession``: one task reads the stream, one writes it.
final class SessionCore: Sendable {
    private struct State {
        var session: HostSideSession
        var hello: GuestHello?
        var helloWaiting: CheckedContinuation<GuestHello, any Error>?
        var replies: [UInt64: CheckedContinuation<GuestReply, any Error>] = [:]
        var attaching: [UInt64: UInt32] = [:]
        var cancelled: Set<UInt64> = []
        /// The requests that start a command, and were sent but not answered.
        var starting: Set<UInt64> = []
        /// How many reads have brought bytes.
        var reads: UInt64 = 0
        var streams: [UInt32: ExecStream] = [:]
        var outgoing: [[UInt8]] = []
        var queued = 0
        var ended: CoveyError?
        var isDeaf = false
        var listening: CheckedContinuation<Void, Never>?
        var tasks: [Task<Void, Never>] = []
    }

    /// Bytes that may wait to be written: a guest that takes nothing makes requests fail, not memory grow.
    private static let mostQueued = 32 << 20
    /// Requests that may wait for their answers.
    private static let mostRequests = 4096
    /// Request deadlines that a patient request waits for a silent guest, and for one that makes progress.
    private static let (silentPeriods, mostPeriods) = (6, 90)

    let events = EventQueue()
    private let stream: ByteStream
    private let requestDeadline: Duration
    private let clock: any Clock<Duration>
    private let state: Mutex<State>
    private let wake: AsyncStream<Void>
    private let wakeUp: AsyncStream<Void>.Continuation

    init(stream: ByteStream, requestDeadline: Duration, clock: any Clock<Duration>) {
        self.stream = stream
        self.clock = clock
        self.requestDeadline = requestDeadline
        state = Mutex(State(session: HostSideSession(session: .random(in: 1 ... .max))))
        (wake, wakeUp) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    }

    /// Starts the tasks, which ``end(_:)`` cancels, and opens the session.
    func start() {
        let reader = Task { await self.readAll() }
        let writer = Task { await self.writeAll() }
        state.withLock { $0.tasks = [reader, writer] }
        state.withLock { queue($0.session.opening, &$0) }
        wakeUp.yield()
    }

    /// Waits for the guest's hello.
    func hello() async throws -> GuestHello {
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { continuation in
                let now = state.withLock { state -> Result<GuestHello, any Error>? in
                    if let hello = state.hello { return .success(hello) }
                    if let ended = state.ended { return .failure(ended) }
                    state.helloWaiting = continuation
                    return nil
                }
                if let now { continuation.resume(with: now) }
            }
        } onCancel: {
            end(nil)
        }
    }

    // MARK: the tasks

    private func readAll() async {
        do {
            while true {
                await untilListening()
                let bytes = try await stream.read(limit: 256 << 10)
                if bytes.isEmpty {
                    return end(
                        CoveyError(
                            .unavailable, "the guest's channel was closed", remedy: "check that the VM is running"))
                }
                try receive(bytes)
            }
        } catch let fault as FrameFault {
            end(breach(fault.description))
        } catch is CancellationError {
            end(CoveyError(.cancelled, "the session was closed"))
        } catch {
            end(CoveyError(.unavailable, "the guest's channel failed", cause: error))
        }
    }

    /// Takes what the guest sends, or leaves it where it is from the next reading on.
    func listen(_ isListening: Bool) {
        let waiting = state.withLock { state -> CheckedContinuation<Void, Never>? in
            state.isDeaf = !isListening
            guard isListening else { return nil }
            defer { state.listening = nil }
            return state.listening
        }
        waiting?.resume()
    }

    private func untilListening() async {
        await withCheckedContinuation { continuation in
            let listens = state.withLock { state in
                guard state.isDeaf, state.ended == nil else { return true }
                state.listening = continuation
                return false
            }
            if listens { continuation.resume() }
        }
    }

    private func writeAll() async {
        do {
            for await _ in wake {
                while let bytes = nextOutgoing() { try await stream.write(bytes) }
            }
        } catch {
            end(CoveyError(.unavailable, "the guest's channel failed", cause: error))
        }
    }

    private func nextOutgoing() -> [UInt8]? {
        state.withLock { state in
            guard !state.outgoing.isEmpty else { return nil }
            let bytes = state.outgoing.count == 1 ? state.outgoing[0] : Array(state.outgoing.joined())
            state.outgoing = []
            state.queued = 0
            return bytes
        }
    }

    private func queue(_ bytes: [UInt8], _ state: inout State) {
        guard !bytes.isEmpty, state.ended == nil else { return }
        state.outgoing.append(bytes)
        state.queued += bytes.count
    }

    /// Says something to the guest.
    func say(_ body: (inout HostSideSession) -> [UInt8]) {
        state.withLock { queue(body(&$0.session), &$0) }
        wakeUp.yield()
    }

    private func receive(_ bytes: [UInt8]) throws(FrameFault) {
        state.withLock { state in
            state.reads += 1
            state.session.receive(bytes)
        }
        while let input = try nextInput() { try handle(input) }
    }

    private func nextInput() throws(FrameFault) -> HostSideSession.Input? {
        let result = state.withLock { state -> Result<HostSideSession.Input?, FrameFault> in
            do throws(FrameFault) { return .success(try state.session.next()) } catch { return .failure(error) }
        }
        return try result.get()
    }

    private func handle(_ input: HostSideSession.Input) throws(FrameFault) {
        switch input {
        case .hello(let hello):
            let waiting = state.withLock { state in
                state.hello = hello
                defer { state.helloWaiting = nil }
                return state.helloWaiting
            }
            waiting?.resume(returning: hello)
        case .reply(let reply): settle(reply)
        case .event(let event):
            guard events.add(event) else { throw FrameFault("too many unread events") }
        case .output(let channel, let output, let offset, let bytes):
            try stream(channel)?.deliver(output, offset, bytes)
        case .dropped(let channel, let output, let count): try stream(channel)?.dropped(output, count)
        case .inputCredit(let channel, let offset): stream(channel)?.credit(offset)
        case .exit(let channel, let exit): takeStream(channel)?.finish(.success(exit))
        case .channelClosed(let channel, let error): takeStream(channel)?.finish(.failure(error))
        case .ended(let error): end(error)
        }
    }

    private func settle(_ reply: GuestReply) {
        let waiting = state.withLock { state in
            state.starting.remove(reply.number)
            let channel = state.attaching.removeValue(forKey: reply.number)
            let waiting = state.replies.removeValue(forKey: reply.number)
            guard let channel else { return waiting }
            if let attached = reply.attached, reply.error == nil, waiting != nil {
                state.streams[channel]?.opened(attached)
            } else {
                state.streams[channel] = nil
                queue(state.session.detach(channel: channel), &state)
            }
            return waiting
        }
        if let error = reply.error { waiting?.resume(throwing: error) } else { waiting?.resume(returning: reply) }
        wakeUp.yield()
    }

    private func stream(_ channel: UInt32) -> ExecStream? { state.withLock { $0.streams[channel] } }

    private func takeStream(_ channel: UInt32) -> ExecStream? {
        state.withLock { $0.streams.removeValue(forKey: channel) }
    }

    // MARK: requests

    /// Asks the guest for something. Errors: the guest's, ``ErrorCode/deadline``, how the session ended.
    func perform(_ request: GuestRequest, within limit: Duration? = nil) async throws -> GuestReply {
        let what = "waiting for the guest's response"
        if limit == nil, request.isPatient {
            return try await patiently(what, starts: request.startsCommand) { _ in (request, nil) }
        }
        return try await withDeadline(limit ?? requestDeadline, what, clock: clock) {
            try await self.ask { _ in (request, nil) }
        }
    }

    /// Waits for as long as the guest sends anything: it serves requests in order, so this one is in its queue.
    private func patiently(
        _ what: String, starts: Bool, _ make: @escaping @Sendable (inout HostSideSession) -> (GuestRequest, ExecStream?)
    ) async throws -> GuestReply {
        let before = state.withLock { $0.reads }
        return try await withThrowingTaskGroup(of: GuestReply.self) { group in
            group.addTask { try await self.ask(make) }
            group.addTask { [self] in
                var (reads, silent, waited) = (before, 0, 0)
                while silent < SessionCore.silentPeriods, waited < SessionCore.mostPeriods {
                    try await clock.sleep(for: requestDeadline)
                    let now = state.withLock { $0.reads }
                    (reads, silent, waited) = (now, now == reads ? silent + 1 : 0, waited + 1)
                }
                let late = CoveyError(.deadline, "\(what) did not finish within \((requestDeadline * waited).text)")
                throw starts ? CoveyError.mayHaveStarted(late) : late
            }
            defer { group.cancelAll() }
            guard let reply = try await group.next() else { throw CancellationError() }
            return reply
        }
    }

    /// Attaches to a program by a request.
    func attach(
        _ id: String, from: [GuestOutput: UInt64], _ acknowledgement: GuestAcknowledgement, window: UInt32? = nil,
        _ request: @escaping @Sendable (GuestAttachment) -> GuestRequest
    ) async throws -> ExecStream {
        let stream = ExecStream(id: id, core: self, acknowledgement: acknowledgement, window: window)
        let starts = request(GuestAttachment(channel: 0, window: 0)).startsCommand
        _ = try await patiently("\(starts ? "starting" : "attaching to") exec \(id)", starts: starts) { session in
            let channel = session.newChannel()
            stream.channel.withLock { $0 = channel }
            return (request(GuestAttachment(channel: channel, window: stream.window, from: from)), stream)
        }
        return stream
    }

    private func ask(
        _ make: @escaping @Sendable (inout HostSideSession) -> (GuestRequest, ExecStream?)
    ) async throws -> GuestReply {
        let (number, bytes, starts) = try state.withLock { state -> (UInt64, [UInt8], Bool) in
            if let ended = state.ended { throw ended }
            guard state.queued < SessionCore.mostQueued, state.replies.count < SessionCore.mostRequests else {
                throw CoveyError(.unavailable, "the guest is not accepting requests", remedy: "restart the VM")
            }
            let (request, stream) = make(&state.session)
            let (number, bytes) = try state.session.request(request)
            if let stream {
                let channel = stream.channel.withLock { $0 }
                state.streams[channel] = stream
                state.attaching[number] = channel
            }
            return (number, bytes, request.startsCommand)
        }
        return try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { continuation in
                let failure = state.withLock { state -> (any Error)? in
                    if let ended = state.ended { return ended }
                    if state.cancelled.remove(number) != nil {
                        if let channel = state.attaching.removeValue(forKey: number) { state.streams[channel] = nil }
                        return CancellationError()
                    }
                    state.replies[number] = continuation
                    if starts { state.starting.insert(number) }
                    queue(bytes, &state)
                    return nil
                }
                if let failure { return continuation.resume(throwing: failure) }
                wakeUp.yield()
            }
        } onCancel: {
            let waiting = state.withLock { state in
                let waiting = state.replies.removeValue(forKey: number)
                if waiting == nil && state.ended == nil { state.cancelled.insert(number) }
                return waiting
            }
            waiting?.resume(throwing: CancellationError())
        }
    }

    /// Lets go of a program.
    func detach(_ channel: UInt32) {
        _ = takeStream(channel)
        say { $0.detach(channel: channel) }
    }

    /// The guest broke the protocol.
    func breach(_ what: String) -> CoveyError {
        CoveyError(
            .corrupt, "the guest violated the protocol: \(what)",
            remedy: "restart the VM; its software may be compromised", retryable: false)
    }

    /// Ends the session once; nil where its owner closed it.
    func end(_ error: CoveyError?) {
        let why = error ?? CoveyError(.cancelled, "the session was closed")
        let state = state.withLock { state -> State? in
            guard state.ended == nil else { return nil }
            let before = state
            state.ended = why
            state.replies = [:]
            state.streams = [:]
            state.outgoing = []
            state.helloWaiting = nil
            state.listening = nil
            state.tasks = []
            return before
        }
        guard let state else { return }
        stream.shutdown()
        wakeUp.finish()
        for task in state.tasks { task.cancel() }
        state.helloWaiting?.resume(throwing: why)
        state.listening?.resume()
        for (number, waiting) in state.replies {
            waiting.resume(throwing: state.starting.contains(number) ? CoveyError.mayHaveStarted(why) : why)
        }
        for stream in state.streams.values { stream.finish(.failure(why)) }
        _ = events.add(.ended(error), last: true)
    }
}

extension GuestRequest {
    /// Whether it starts a command that outlives the session.
    fileprivate var startsCommand: Bool {
        if case .start(let request, _) = self { request.shell == nil } else { false }
    }

    /// Whether it concerns one process. A VM's worker waits for none of these, so they can queue in a busy guest.
    fileprivate var isPatient: Bool {
        if case .start = self { return true }
        if case .signal = self { return true }
        if case .resize = self { return true }
        return false
    }
}
