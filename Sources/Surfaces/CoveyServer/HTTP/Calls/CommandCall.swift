internal import CoveyAPI
internal import CoveyHTTP
internal import CoveyModel
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Synchronization

/// Runs an exec to its end, and answers with its output and exit code.
final class CommandCall: Sendable {
    private struct State {
        /// What is still to be sent before the timeout.
        var input: [Covey_V1_ExecInput.OneOf_Input] = []
        var deadline = ContinuousClock.now
        var (stdout, stderr) = (Data(), Data())
        var result = Covey_V1_RunCommandResponse()
    }

    /// How long a killed command has to end.
    private static let grace = Duration.seconds(10)

    private let request: RoutedRequest
    private let state = Mutex(State())
    private let begun = Latch()

    init(_ request: RoutedRequest) { self.request = request }

    func respond() async throws {
        try await withThrowingTaskGroup { group in
            group.addTask { [self] in
                try await request.caller.call(request.endpoint.rpc.descriptor, first: first, next: next, respond: take)
            }
            group.addTask { [self] in
                await begun.wait()
                // The signal queues behind input that the command does not read. Leaving the call hangs it up.
                try await Task.sleep(until: state.withLock { $0.deadline } + Self.grace)
                throw CoveyError(.deadline, "the command timed out, and could not be killed")
            }
            defer { group.cancelAll() }
            try await group.next()
        }
        var (result, stdout, stderr) = state.withLock { ($0.result, $0.stdout, $0.stderr) }
        result.stdout = String(decoding: stdout, as: UTF8.self)
        result.stderr = String(decoding: stderr, as: UTF8.self)
        try await JSONCall(request).send(try result.serializedBytes())
    }

    @Sendable private func first() async throws -> [UInt8] {
        let asked = try Covey_V1_RunCommandRequest(serializedBytes: try await request.message())
        let timeout =
            asked.hasTimeout ? Duration.milliseconds(try asked.timeout.milliseconds("timeout")) : .seconds(600)
        guard timeout > .zero, timeout <= .seconds(86400) else {
            throw CoveyError(.invalid, "the timeout is out of range", remedy: "use up to 24h, or detach")
        }
        guard !asked.detach || asked.stdin.isEmpty else {
            throw CoveyError(.invalid, "a detached command has no stdin")
        }
        var start = Covey_V1_ExecStart()
        (start.tenant, start.requestID, start.name, start.detach) = (
            asked.tenant, asked.requestID, asked.name, asked.detach
        )
        (start.program.arguments, start.program.environment) = (asked.command, asked.environment)
        if asked.hasWorkingDirectory { start.program.workingDirectory = asked.workingDirectory }
        if asked.hasUser { start.program.user = asked.user }
        start.program.standardInput = !asked.stdin.isEmpty
        let (stdin, size) = (Data(asked.stdin.utf8), 32 << 10)
        state.withLock { state in
            state.deadline = .now + timeout
            state.input = stride(from: 0, to: stdin.count, by: size).map { .standardInput(stdin[$0...].prefix(size)) }
            if !stdin.isEmpty { state.input.append(.end(true)) }
        }
        begun.raise()
        return try Covey_V1_ExecRequest.with { $0.start = start }.serializedBytes()
    }

    @Sendable private func next() async throws -> [UInt8]? {
        var input = state.withLock { $0.input.isEmpty ? nil : $0.input.removeFirst() }
        if input == nil {
            let (deadline, wasKilled) = state.withLock { ($0.deadline, $0.result.timedOut) }
            // The call ends this wait when the command exits.
            try await Task.sleep(until: wasKilled ? deadline + Self.grace * 2 : deadline)
            state.withLock { $0.result.timedOut = true }
            input = .signal(9)
        }
        return try Covey_V1_ExecRequest.with { $0.input.input = input }.serializedBytes()
    }

    @Sendable private func take(_ message: [UInt8]) throws {
        let response = try Covey_V1_ExecResponse(serializedBytes: message).response
        state.withLock { state in
            func keep(_ data: Data, in stream: WritableKeyPath<State, Data>) {
                let room = HTTPLimits.output - state[keyPath: stream].count
                state[keyPath: stream] += data.prefix(room)
                if data.count > room { state.result.truncated = true }
            }
            switch response {
            case .started(let id): state.result.id = id
            case .stdout(let data): keep(data, in: \.stdout)
            case .stderr(let data): keep(data, in: \.stderr)
            case .exited(let exit): state.result.exitCode = exit.code
            case .caughtUp, nil: break
            }
        }
    }
}
