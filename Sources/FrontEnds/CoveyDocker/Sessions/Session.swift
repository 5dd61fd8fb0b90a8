internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem

/// Relays a process over a connection that a client has taken over for an attach or an exec.
struct Session: Sendable {
    struct Input: Sendable {
        /// Whether the end of the client's input is the end of the process's.
        let closes: Bool
        let detachKeys: DetachSequence?
    }

    let stream: RawStream
    private let call: Call
    private let format: OutputFormat

    init(_ call: Call, _ format: OutputFormat) {
        (self.call, self.format, stream) = (call, format, RawStream(call.exchange, protocol: "tcp", type: format.type))
    }

    /// Runs `process` until it returns or the client detaches. After the stream has opened, an error is written to it.
    ///
    /// - Parameter id: Under which the terminal is resized.
    func run(_ id: String, input: Input?, _ process: @escaping @Sendable (ExecSource) async throws -> Void) async throws
    {
        let (detached, detach) = AsyncStream<Void>.makeStream()
        let keys = Guarded(input?.detachKeys)
        @Sendable func read() async throws -> [UInt8]? {
            while keys.use({ $0?.isComplete != true }), let bytes = try await stream.read() {
                if let passed = keys.use({ $0?.filter(bytes) ?? bytes }).unlessEmpty { return passed }
            }
            if input?.closes == true, keys.use({ $0?.isComplete != true }) { return nil }
            if keys.use({ $0?.isComplete == true }) { detach.finish() }
            try await waitForCancellation()
        }
        defer { stream.close() }
        do {
            try await call.server.terminals.withSizes(of: id) { sizes in
                try await untilFirst {
                    var source = ExecSource(control: sizes)
                    if input != nil { source.standardInput = read }
                    try await process(source)
                } or: {
                    for await _ in detached {}
                }
            }
        } catch  where call.exchange.hasBegun {
            try await write(.stderr(Array("\(error.oneLine)\r\n".utf8)))
        }
    }

    func write(_ output: ExecOutput) async throws {
        switch output {
        case .started: try await stream.open()
        case .stdout(let bytes): try await stream.write(format.encode(bytes, from: .stdout))
        case .stderr(let bytes): try await stream.write(format.encode(bytes, from: .stderr))
        case .caughtUp, .exited: break
        }
    }
}

/// Which output a client wants, and how it is framed.
struct OutputFormat: Sendable {
    let isTerminal: Bool
    let stdout: Bool
    let stderr: Bool

    var type: String { "application/vnd.docker.\(isTerminal ? "raw" : "multiplexed")-stream" }

    /// A terminal's output is raw. Other output has its stream's number and its length in front.
    func encode(_ bytes: [UInt8], from stream: LogStream) -> [UInt8] {
        guard stream == .stderr ? stderr : stdout else { return [] }
        if isTerminal { return bytes }
        return [stream == .stderr ? 2 : 1, 0, 0, 0] + withUnsafeBytes(of: UInt32(bytes.count).bigEndian, Array.init)
            + bytes
    }
}
