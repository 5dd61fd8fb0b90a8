internal import CoveyModel
internal import Synchronization

extension ExecClient {
    /// Relays a program by a call, and where the daemon goes away by further ones.
    func outliving(
        _ relayed: Relayed, _ source: ExecSource, _ name: String, exec: String, size: TerminalSize?,
        recent: Int64?,
        _ first:
            @Sendable (ExecSource, @escaping @Sendable (ExecOutput) async throws -> Void) async throws -> ExecExit?
    ) async throws -> ExecExit? {
        let control = ControlRelay()
        async let _: Void = control.carry(source.control)
        let typed = source.standardInput.map { read in Typed(read) }
        func next() -> ExecSource {
            guard let typed else { return ExecSource(control: control.subscribe()) }
            return ExecSource(
                standardInput: { try await typed.next() }, control: control.subscribe(), unsent: typed.putBack)
        }
        do {
            return try await first(next()) { piece in
                control.attach()
                try await relayed.take(piece)
            }
        } catch let lost as CoveyError where lost.code == .unavailable && relayed.hasBegun {
            return try await resume(relayed, control, next, name, exec: exec, size: size, recent: recent, after: lost)
        }
    }

    private func resume(
        _ relayed: Relayed, _ control: ControlRelay, _ source: () -> ExecSource, _ name: String, exec: String,
        size: TerminalSize?,
        recent: Int64?, after lost: CoveyError
    ) async throws -> ExecExit? {
        var end = ContinuousClock.now + CoveyClient.patience
        while ContinuousClock.now < end {
            control.detach()
            // No event tells that a daemon is back.
            try await Task.sleep(for: .milliseconds(200))
            guard client.endpoint.flatMap(CoveyClient.unreachable) == nil else { continue }
            let before = relayed.offsets
            do {
                return try await attachOnce(
                    name, exec: exec, offsets: recent == nil ? before : nil, recent: recent, size: size,
                    source: source()
                ) { piece in
                    control.attach()
                    try await relayed.take(piece)
                }
            } catch let error as CoveyError where error.code == .unavailable {
                if relayed.offsets != before { end = ContinuousClock.now + CoveyClient.patience }
            }
        }
        throw CoveyError(
            .unavailable,
            "lost the connection to the daemon and could not reconnect within \(CoveyClient.patience.text)",
            remedy: "the process keeps running; reattach with: covey attach \(name)/\(exec)", cause: lost)
    }
}

/// What of a program's output its caller has.
final class Relayed: Sendable {
    private struct State {
        var stdout: Int64
        var stderr: Int64
        var hasBegun: Bool
    }

    private let state: Mutex<State>
    private let output: @Sendable (ExecOutput) async throws -> Void

    init(
        offsets: (stdout: Int64, stderr: Int64), hasBegun: Bool,
        output: @escaping @Sendable (ExecOutput) async throws -> Void
    ) {
        state = Mutex(State(stdout: offsets.stdout, stderr: offsets.stderr, hasBegun: hasBegun))
        self.output = output
    }

    /// Bytes of standard output and error that the caller took.
    var offsets: (stdout: Int64, stderr: Int64) { state.withLock { ($0.stdout, $0.stderr) } }

    /// Whether the program is known to run.
    var hasBegun: Bool { state.withLock { $0.hasBegun } }

    func take(_ piece: ExecOutput) async throws {
        try await output(piece)
        state.withLock { state in
            state.hasBegun = true
            switch piece {
            case .started, .caughtUp, .exited: break
            case .stdout(let bytes): state.stdout += Int64(bytes.count)
            case .stderr(let bytes): state.stderr += Int64(bytes.count)
            }
        }
    }
}

/// Forwards resizes and signals to the call that is attached to the process, and queues them while none is.
private final class ControlRelay: Sendable {
    private struct State {
        var call: AsyncStream<ExecInput>.Continuation?
        var isAttached = false
        var signals: [ExecInput] = []
        var size: ExecInput?
    }

    /// Controls that can wait; beyond that the oldest is dropped.
    private static let capacity = 64

    private let state = Mutex(State())

    /// The controls for a new call. They flow after ``attach()``, so a call that fails to connect loses none.
    func subscribe() -> AsyncStream<ExecInput> {
        let (stream, continuation) = AsyncStream.makeStream(
            of: ExecInput.self, bufferingPolicy: .bufferingNewest(ControlRelay.capacity + 1))
        state.withLock { $0.call = continuation }
        return stream
    }

    /// The call has reached the process: it gets the latest size and the queued signals.
    func attach() {
        state.withLock { state in
            guard !state.isAttached, let call = state.call else { return }
            if let size = state.size { call.yield(size) }
            for signal in state.signals { call.yield(signal) }
            state.signals = []
            state.isAttached = true
        }
    }

    /// The call has failed.
    func detach() { state.withLock { $0.isAttached = false } }

    func carry(_ inputs: AsyncStream<ExecInput>) async {
        for await input in inputs {
            state.withLock { state in
                if state.isAttached, case .terminated? = state.call?.yield(input) { state.isAttached = false }
                if case .resize = input {
                    state.size = input
                } else if !state.isAttached {
                    state.signals.append(input)
                    if state.signals.count > ControlRelay.capacity { state.signals.removeFirst() }
                }
            }
        }
    }
}

/// What is typed, kept where it could not be sent.
private final class Typed: Sendable {
    private let read: @Sendable () async throws -> [UInt8]?
    private let unsent = Mutex<[UInt8]>([])

    init(_ read: @escaping @Sendable () async throws -> [UInt8]?) { self.read = read }

    func next() async throws -> [UInt8]? {
        let kept = unsent.withLock { unsent in
            defer { unsent = [] }
            return unsent
        }
        return kept.isEmpty ? try await read() : kept
    }

    @Sendable func putBack(_ bytes: [UInt8]) { unsent.withLock { $0 += bytes } }
}
