internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf
internal import Synchronization

extension CoveyClient { package var execs: ExecClient { ExecClient(client: self) } }

/// The processes in VMs, and their output.
package struct ExecClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_VirtualMachines.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Runs a program in a guest and relays it. Without standard input, or with a terminal, the relay outlives a daemon
    /// that is replaced: it connects again and goes on where it stopped, within ``patience``.
    ///
    /// - Parameters:
    ///   - detach: Whether it goes on without the caller; returns then once it runs.
    ///   - id: The exec's id.
    ///   - output: Awaited for each piece, so that a slow caller slows the guest.
    /// - Returns: How it ended; nil with `detach`.
    package func run(
        _ name: String, _ program: Program, detach: Bool = false, size: TerminalSize? = nil,
        options: ExecOptions = ExecOptions(),
        id: String = CoveyClient.requestID(),
        source: ExecSource = ExecSource(), output: @escaping @Sendable (ExecOutput) async throws -> Void
    ) async throws -> ExecExit? {
        // What was typed into a terminal and is lost is typed again; a pipe's bytes are not.
        if detach || source.standardInput != nil && !program.terminal {
            return try await execOnce(
                name, program, detach: detach, size: size, options: options, id: id, source: source, output: output)
        }
        let relayed = Relayed(offsets: (0, 0), hasBegun: false, output: output)
        return try await outliving(relayed, source, name, exec: id, size: size, recent: nil) { source, output in
            try await execOnce(
                name, program, detach: false, size: size, options: options, id: id, source: source, output: output)
        }
    }

    private func execOnce(
        _ name: String, _ program: Program, detach: Bool, size: TerminalSize?, options: ExecOptions, id: String,
        source: ExecSource, output: @escaping @Sendable (ExecOutput) async throws -> Void
    ) async throws -> ExecExit? {
        var start = Covey_V1_ExecStart()
        start.tenant = tenant
        start.requestID = id
        start.name = name
        start.program = Covey_V1_Program(program)
        (start.detach, start.follow, start.login) = (detach, options.follows, options.isLogin)
        if let timeout = options.timeout { start.timeout = .init(milliseconds: timeout.wholeMilliseconds) }
        if let size { start.size = Covey_V1_TerminalSize(size) }
        let first = Covey_V1_ExecRequest.with { $0.start = start }
        let progress = Mutex((isSent: false, isAnswered: false))
        let relay = Relay(source: source, output: output)
        do {
            return try await client.once {
                try await rpc.exec(options: streamOptions) { writer in
                    try await writer.write(first)
                    progress.withLock { $0.isSent = true }
                    if detach, !options.follows { return }
                    try await relay.feed { input in
                        try await writer.write(.with { $0.input = Covey_V1_ExecInput(input) })
                    }
                } onResponse: { response in
                    try await relay.receive(response, endless: !detach || options.follows) {
                        progress.withLock { $0.isAnswered = true }
                    }
                }
            }
        } catch let lost as CoveyError where lost.code == .unavailable && lost.retryable {
            // The daemon, or the VM's node, may have gone between the start and its response.
            throw progress.withLock { $0.isSent && !$0.isAnswered } ? CoveyError.mayHaveStarted(lost) : lost
        }
    }

    /// Connects to a program that was started before, as ``run(_:_:detach:size:id:source:output:)``. With `offsets`
    /// and without standard input the relay outlives a daemon that is replaced.
    ///
    /// - Parameters:
    ///   - exec: The exec's id; ``ExecRecord/main`` is the machine's program, which is waited for.
    ///   - offsets: Bytes of standard output and error that the caller has; nil is from the oldest kept.
    ///   - recent: For a program with a terminal: at most so many of the newest bytes, then ``ExecOutput/caughtUp``, and
    ///     the program is asked to draw anew. The relay outlives a daemon then, too.
    package func attach(
        _ name: String, exec: String = ExecRecord.main, offsets: (stdout: Int64, stderr: Int64)? = nil,
        recent: Int64? = nil, size: TerminalSize? = nil, source: ExecSource = ExecSource(),
        output: @escaping @Sendable (ExecOutput) async throws -> Void
    ) async throws -> ExecExit? {
        guard recent != nil || offsets != nil && source.standardInput == nil else {
            return try await attachOnce(
                name, exec: exec, offsets: offsets, recent: nil, size: size, source: source, output: output)
        }
        let relayed = Relayed(offsets: offsets ?? (0, 0), hasBegun: true, output: output)
        return try await outliving(relayed, source, name, exec: exec, size: size, recent: recent) { source, output in
            try await attachOnce(
                name, exec: exec, offsets: offsets, recent: recent, size: size, source: source, output: output)
        }
    }

    func attachOnce(
        _ name: String, exec: String, offsets: (stdout: Int64, stderr: Int64)?, recent: Int64?, size: TerminalSize?,
        source: ExecSource, output: @escaping @Sendable (ExecOutput) async throws -> Void
    ) async throws -> ExecExit? {
        var start = Covey_V1_AttachStart()
        start.tenant = tenant
        start.name = name
        start.exec = exec
        if let offsets {
            start.stdoutOffset = offsets.stdout
            start.stderrOffset = offsets.stderr
        }
        if let recent { start.recent = recent }
        if let size { start.size = Covey_V1_TerminalSize(size) }
        let first = Covey_V1_AttachRequest.with { $0.start = start }
        let relay = Relay(source: source, output: output)
        return try await client.once {
            try await rpc.attach(options: streamOptions) { writer in
                try await writer.write(first)
                try await relay.feed { input in
                    try await writer.write(.with { $0.input = Covey_V1_ExecInput(input) })
                }
            } onResponse: { response in
                try await relay.receive(response, endless: true)
            }
        }
    }

    /// The programs that Covey started in a guest.
    package func list(_ name: String) async throws -> [ExecRecord] {
        let request = Covey_V1_ListExecsRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        return try await client.repeatable {
            try await rpc.listExecs(request, options: options).items.map { try ExecRecord($0) }
        }
    }

    /// Sends a signal to a program; nil is SIGHUP for one with a terminal, SIGTERM for another.
    package func signal(_ name: String, exec: String, _ signal: Int32? = nil) async throws {
        var message = Covey_V1_SignalExecRequest()
        message.tenant = tenant
        message.name = name
        message.exec = exec
        if let signal { message.signal = signal }
        let request = message
        // Not repeated by itself: a signal that arrives twice may do something else.
        _ = try await client.once { try await rpc.signalExec(request, options: options) }
    }

    /// Sends input to a running exec, and waits while it does not read.
    package func write(_ name: String, exec: String, _ input: ExecInput) async throws {
        let request = Covey_V1_WriteExecRequest.with {
            ($0.tenant, $0.name, $0.exec, $0.input) = (tenant, name, exec, .init(input))
        }
        _ = try await client.once { try await rpc.writeExec(request, options: streamOptions) }
    }

    /// Tells `output` of a machine's logs.
    package func logs(
        _ name: String, exec: String? = nil, console: Bool = false, follow: Bool = false, since: Timestamp? = nil,
        tail: Int? = nil, output: @escaping @Sendable (LogChunk) async throws -> Void
    ) async throws {
        var message = Covey_V1_LogsRequest()
        message.tenant = tenant
        message.name = name
        if let exec { message.exec = exec }
        message.console = console
        message.follow = follow
        if let since { message.since = .init(since) }
        if let tail { message.tail = Int64(tail) }
        try await client.once { [request = message] in
            try await rpc.logs(request, options: streamOptions) { response in
                for try await chunk in response.messages { try await output(try LogChunk(chunk)) }
            }
        }
    }
}

/// What a caller gives to a program while it runs.
package struct ExecSource: Sendable {
    /// Waits for the next bytes of standard input; nil at its end. Nil where there is none.
    package var standardInput: (@Sendable () async throws -> [UInt8]?)?
    /// Sizes and signals.
    package var control: AsyncStream<ExecInput>
    /// Takes back bytes of standard input that could not be sent; nil where they are lost.
    var unsent: (@Sendable ([UInt8]) -> Void)?

    /// Makes a source that takes back what could not be sent.
    init(
        standardInput: @escaping @Sendable () async throws -> [UInt8]?, control: AsyncStream<ExecInput>,
        unsent: @escaping @Sendable ([UInt8]) -> Void
    ) {
        self.init(standardInput: standardInput, control: control)
        self.unsent = unsent
    }

    /// Makes a source.
    package init(
        standardInput: (@Sendable () async throws -> [UInt8]?)? = nil,
        control: AsyncStream<ExecInput> = AsyncStream { _ in }
    ) {
        self.standardInput = standardInput
        self.control = control
    }
}

/// Relays one program: what its caller gives until it ends, and what it gives.
struct Relay: Sendable {
    let source: ExecSource
    let output: @Sendable (ExecOutput) async throws -> Void
    private let over: AsyncStream<Void>
    private let end: AsyncStream<Void>.Continuation

    init(source: ExecSource, output: @escaping @Sendable (ExecOutput) async throws -> Void) {
        self.source = source
        self.output = output
        (over, end) = AsyncStream.makeStream()
    }

    /// Sends what the caller gives until the program has ended.
    func feed(_ send: @escaping @Sendable (ExecInput) async throws -> Void) async throws {
        let source = source
        let over = over
        try await withThrowingTaskGroup(of: Bool.self) { group in
            if let read = source.standardInput {
                group.addTask {
                    while let bytes = try await read() {
                        do { try await send(.standardInput(bytes)) } catch {
                            source.unsent?(bytes)
                            throw error
                        }
                    }
                    try await send(.end)
                    return false
                }
            }
            group.addTask {
                for await input in source.control { try await send(input) }
                return false
            }
            group.addTask {
                for await _ in over {}
                return true
            }
            do {
                while let ended = try await group.next() {
                    if ended { break }
                }
            } catch let error as RPCError {
                // The call has ended; its response says how.
                guard error.code == .unavailable || error.code == .cancelled || error.code == .internalError else {
                    throw error
                }
            } catch is CancellationError {
                // The same: whoever cancelled knows.
            }
            group.cancelAll()
        }
    }

    func receive(
        _ response: StreamingClientResponse<Covey_V1_ExecResponse>, endless: Bool, onMessage: () -> Void = {}
    ) async throws -> ExecExit? {
        defer { end.finish() }
        for try await message in response.messages {
            onMessage()
            let piece = try ExecOutput(message)
            try await output(piece)
            if case .exited(let exit) = piece { return exit }
        }
        guard !endless else { throw CoveyError(.unavailable, "the daemon closed the stream before the process exited") }
        return nil
    }
}
