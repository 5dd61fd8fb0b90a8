internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Synchronization

/// An event of QEMU's.
struct QMPEvent: Hashable, Sendable {
    /// Its name, such as `SHUTDOWN`.
    var name: String
    /// What it carries.
    var data: JSONValue
}

/// One connection to a QEMU's monitor. Every wait has a deadline; when the connection ends, whoever waits is told.
final class QMPClient: Sendable {
    private struct State {
        var nextID: Int64 = 1
        var greeting: String?
        var waiting: [Int64: CheckedContinuation<JSONValue, any Error>] = [:]
        var end: CoveyError?
        var stoppedAt: ContinuousClock.Instant?
    }

    private struct Line: Sendable {
        var bytes: [UInt8]
        var descriptor: SharedDescriptor?
    }

    /// The greeting is waited for like the answer to a command of this id.
    private static let greetingID: Int64 = 0

    private let stream: ByteStream
    private let state = Mutex(State())
    private let activity = Signal()
    private let outgoing: AsyncStream<Line>.Continuation

    /// What happened, until the connection ends. At most 256 wait to be read; then the oldest are lost.
    let events: AsyncStream<QMPEvent>
    private let eventSink: AsyncStream<QMPEvent>.Continuation

    /// Speaks over a stream, from now until ``close()`` or its end.
    init(_ stream: ByteStream) {
        self.stream = stream
        (events, eventSink) = AsyncStream.makeStream(of: QMPEvent.self, bufferingPolicy: .bufferingNewest(256))
        // As long as the callers: each waits for the answer to its one line.
        let lines: AsyncStream<Line>
        (lines, outgoing) = AsyncStream.makeStream(of: Line.self, bufferingPolicy: .unbounded)
        // Both tasks end with the stream, which close() and deinit shut down; cancelling them would lose last events.
        Task { [weak self, stream] in
            var qmp = QMPProtocol()
            var failure = CoveyError(.unavailable, "QEMU closed its control connection")
            do {
                while true {
                    let bytes = try await stream.read()
                    if bytes.isEmpty { break }
                    let messages = try qmp.receive(bytes)
                    guard let self else { return }
                    for message in messages { self.handle(message) }
                }
            } catch {
                failure = CoveyError.wrapping(error, "control connection to QEMU")
            }
            self?.end(failure)
        }
        Task { [stream] in
            do {
                for await line in lines {
                    guard let descriptor = line.descriptor else {
                        try await stream.write(line.bytes)
                        continue
                    }
                    try await stream.write(line.bytes, passing: descriptor.raw)
                }
            } catch {
                stream.shutdown()  // The reader sees the end and tells whoever waits.
            }
        }
    }

    deinit { close() }

    /// Ends the connection; events that QEMU had sent already are still delivered.
    func close() {
        stream.shutdown()
        outgoing.finish()
    }

    /// Waits for the greeting and takes up the command mode. Returns QEMU's version.
    func handshake(within limit: Duration) async throws -> String {
        try await withWorkDeadline(limit, "waiting for QEMU's QMP greeting") {
            _ = try await self.answer(Self.greetingID, sending: nil)
        }
        _ = try await execute("qmp_capabilities", within: limit)
        return state.withLock { $0.greeting } ?? "unknown"
    }

    /// Sends a command, and a descriptor with it where it takes one, and waits for its answer. Errors: ``ErrorCode/deadline``, ``ErrorCode/unavailable`` where the
    /// connection is gone, ``ErrorCode/corrupt`` where it sent garbage, ``ErrorCode/failure`` with QEMU's text.
    @discardableResult
    func execute(
        _ command: String, _ arguments: JSONValue? = nil, passing descriptor: SharedDescriptor? = nil,
        within limit: Duration = .seconds(10)
    ) async throws -> JSONValue {
        let id = state.withLock { state in
            defer { state.nextID += 1 }
            return state.nextID
        }
        let line = try QMPProtocol.line(command, arguments, id: id)
        do {
            return try await withWorkDeadline(limit, "waiting for QEMU's response to \(command)") {
                try await self.answer(id, sending: Line(bytes: line, descriptor: descriptor))
            }
        } catch let error as QMPFailure {
            throw CoveyError(.failure, "QEMU refused \(command): \(error.text)")
        }
    }

    /// When QEMU last said that the vCPUs have stopped.
    var stoppedAt: ContinuousClock.Instant? { state.withLock { $0.stoppedAt } }

    /// The items of a response that is an array.
    func list(_ command: String, _ arguments: JSONValue? = nil) async throws -> [JSONValue] {
        if case .array(let items) = try await execute(command, arguments) { items } else { [] }
    }

    /// Calls `check` now and after each event, until it returns a value. The caller has the deadline.
    func wait<T>(until check: () async throws -> T?) async throws -> T {
        var changes = activity.subscribe().makeAsyncIterator()
        // Progress has no events.
        let timer = Task { [activity] in
            while true {
                try await Task.sleep(for: .milliseconds(200))
                activity.notify()
            }
        }
        defer { timer.cancel() }
        repeat {
            if let value = try await check() { return value }
        } while await changes.next() != nil
        throw CancellationError()
    }

    private func answer(_ id: Int64, sending line: Line?) async throws -> JSONValue {
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { continuation in
                let early = state.withLock { state -> Result<JSONValue, any Error>? in
                    if id == Self.greetingID, state.greeting != nil { return .success(.null) }
                    if let end = state.end { return .failure(end) }
                    if Task.isCancelled { return .failure(CancellationError()) }
                    state.waiting[id] = continuation
                    return nil
                }
                if let early { return continuation.resume(with: early) }
                if let line { outgoing.yield(line) }
            }
        } onCancel: {
            state.withLock { $0.waiting.removeValue(forKey: id) }?.resume(throwing: CancellationError())
        }
    }

    private func handle(_ message: QMPMessage) {
        switch message {
        case .greeting(let version):
            let waiting = state.withLock { state in
                state.greeting = version
                return state.waiting.removeValue(forKey: Self.greetingID)
            }
            waiting?.resume(returning: .null)
        case .result(let id, let value):
            state.withLock { $0.waiting.removeValue(forKey: id) }?.resume(returning: value)
        case .failure(let id, let kind, let text):
            let waiting = state.withLock { $0.waiting.removeValue(forKey: id) }
            waiting?.resume(throwing: QMPFailure(kind: kind, text: text))
        case .event(let name, let data):
            if name == "STOP" { state.withLock { $0.stoppedAt = .now } }
            eventSink.yield(QMPEvent(name: name, data: data))
            activity.notify()
        case .other: break
        }
    }

    private func end(_ failure: CoveyError) {
        let waiting = state.withLock { state in
            state.end = failure
            defer { state.waiting = [:] }
            return state.waiting.values.map { $0 }
        }
        for continuation in waiting { continuation.resume(throwing: failure) }
        stream.shutdown()
        outgoing.finish()
        eventSink.finish()
    }
}

/// QEMU's refusal of a command.
private struct QMPFailure: Error {
    var kind: String
    var text: String
}
