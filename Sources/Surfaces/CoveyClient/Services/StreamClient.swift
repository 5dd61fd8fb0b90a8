internal import CoveyAPI
package import CoveyModel
internal import CoveySystem
internal import GRPCCore
internal import SwiftProtobuf
internal import Synchronization

extension CoveyClient { package var streams: StreamClient { StreamClient(client: self) } }

/// Byte streams to VMs: consoles, SSH, files and ports.
package struct StreamClient: ServiceClient {
    let client: CoveyClient
    var consoles: Covey_V1_Consoles.Client<DaemonTransport> { .init(wrapping: client.grpc) }
    var shells: Covey_V1_Shells.Client<DaemonTransport> { .init(wrapping: client.grpc) }
    var rpc: Covey_V1_Streams.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// A file or folder of a machine as a tar archive, piece by piece. `output` is awaited.
    package func pack(
        _ name: String, _ wish: PackWish, output: @escaping @Sendable (MachineStreamOutput) async throws -> Void
    ) async throws {
        var message = Covey_V1_PackRequest()
        message.tenant = tenant
        message.name = name
        message.path = wish.path
        message.user = wish.user ?? ""
        message.followLink = wish.followsLink
        message.exact = wish.isExact
        message.oneFileSystem = wish.staysOnFileSystem
        try await client.once { [request = message] in
            try await rpc.pack(request, options: streamOptions) { response in
                for try await piece in response.messages {
                    switch piece.response {
                    case .data(let data): try await output(.bytes([UInt8](data)))
                    case .note(let note): try await output(.note(note))
                    case nil: continue
                    }
                }
            }
        }
    }

    /// Writes a tar archive into a machine. `input` waits for its next bytes; nil is its end. `note` hears what was left
    /// out.
    package func unpack(
        _ name: String, _ wish: UnpackWish, input: @escaping @Sendable () async throws -> [UInt8]?,
        note: @escaping @Sendable (String) async throws -> Void
    ) async throws {
        var message = Covey_V1_UnpackRequest()
        message.start.tenant = tenant
        message.start.name = name
        message.start.path = wish.path
        message.start.user = wish.user ?? ""
        message.start.exact = wish.isExact
        message.start.plainArchive = wish.isPlainArchive
        let first = message
        let feed = Feed()
        try await feed.telling {
            try await client.once {
                try await rpc.unpack(options: streamOptions) { writer in
                    try await feed.run {
                        try await writer.write(first)
                        while let bytes = try await feed.read(input) {
                            try await writer.write(.with { $0.data = .init(bytes) })
                        }
                    }
                } onResponse: { response in
                    defer { feed.end() }
                    for try await piece in response.messages { try await note(piece.note) }
                }
            }
        }
    }

    /// Connects to what listens in a machine, and returns when both directions have ended. `input` waits for bytes to
    /// send; nil ends that direction. Errors: ``ErrorCode/unavailable`` where nobody listens.
    ///
    /// - Parameter accepts: Whether to listen there instead, and take the next connection.
    package func dial(
        _ name: String, _ endpoint: GuestEndpoint, accepts: Bool = false,
        input: @escaping @Sendable () async throws -> [UInt8]?,
        output: @escaping @Sendable (MachineStreamOutput) async throws -> Void
    ) async throws {
        var message = Covey_V1_DialRequest()
        message.start.tenant = tenant
        message.start.name = name
        message.start.accept = accepts
        switch endpoint {
        case .port(let port): message.start.port = UInt32(port)
        case .socket(let path): message.start.socket = path
        }
        let first = message
        let feed = Feed()
        try await feed.telling {
            try await client.once {
                try await rpc.dial(options: streamOptions) { writer in
                    try await feed.run {
                        try await writer.write(first)
                        while let bytes = try await feed.read(input) {
                            try await writer.write(.with { $0.data = .init(bytes) })
                        }
                    }
                } onResponse: { response in
                    defer { feed.end() }
                    for try await piece in response.messages {
                        switch piece.response {
                        case .data(let data): try await output(.bytes([UInt8](data)))
                        case .end: try await output(.end)
                        case nil: continue
                        }
                    }
                }
            }
        }
    }

    /// Connects to a machine's serial console until the machine has ended.
    ///
    /// - Parameters:
    ///   - recent: At most so many of the newest bytes of what is kept; nil is the daemon's choice.
    ///   - who: Who the caller is, for others that want to write.
    ///   - input: Bytes for the console.
    ///   - output: Awaited for each piece.
    package func console(
        _ name: String, readOnly: Bool = false, take: Bool = false, recent: Int64? = nil, who: String,
        input: AsyncStream<[UInt8]>, output: @escaping @Sendable (ConsoleOutput) async throws -> Void
    ) async throws {
        var start = Covey_V1_ConsoleStart()
        start.tenant = tenant
        start.name = name
        start.readOnly = readOnly
        start.take = take
        start.who = who
        if let recent { start.recent = recent }
        let first = Covey_V1_ConsoleRequest.with { $0.start = start }
        let (over, end) = AsyncStream<Void>.makeStream()
        try await client.once {
            try await consoles.open(options: streamOptions) { writer in
                try await writer.write(first)
                try await withThrowingTaskGroup(of: Bool.self) { group in
                    group.addTask {
                        for await bytes in input {
                            try await writer.write(Covey_V1_ConsoleRequest(input: bytes))
                        }
                        return false
                    }
                    group.addTask {
                        for await _ in over {}
                        return true
                    }
                    do {
                        while let ended = try await group.next() { if ended { break } }
                    } catch is RPCError {
                        // The call has ended; its response says how.
                    } catch is CancellationError {
                        // The same: whoever cancelled knows.
                    }
                    group.cancelAll()
                }
            } onResponse: { response in
                defer { end.finish() }
                for try await message in response.messages { try await output(try ConsoleOutput(message)) }
            }
        }
    }

    /// Runs an ssh server in a guest for one connection: `source` is what the client says, and standard output what the
    /// server does. It ends with this call.
    ///
    /// - Returns: How the server ended.
    package func shell(
        _ name: String, _ access: ShellAccess, source: ExecSource,
        output: @escaping @Sendable (ExecOutput) async throws -> Void
    ) async throws -> ExecExit? {
        var start = Covey_V1_ShellStart()
        start.tenant = tenant
        start.name = name
        start.user = access.user
        start.publicKeys = access.keys
        let first = Covey_V1_OpenShellRequest.with { $0.start = start }
        let relay = Relay(source: source, output: output)
        return try await client.once {
            try await shells.open(options: streamOptions) { writer in
                try await writer.write(first)
                try await relay.feed { input in
                    try await writer.write(.with { $0.input = Covey_V1_ExecInput(input) })
                }
            } onResponse: { response in
                try await relay.receive(response, endless: true)
            }
        }
    }
}

/// Sends a call's messages until they are sent or the call is over.
final class Feed: Sendable {
    private let over: AsyncStream<Void>
    private let finish: AsyncStream<Void>.Continuation
    private let failure = Mutex<CoveyError?>(nil)

    init() { (over, finish) = AsyncStream.makeStream() }

    /// The call is over: nothing more is sent.
    func end() { finish.finish() }

    /// Reads the caller's input, and keeps its error for ``telling(_:)``.
    func read(_ input: () async throws -> [UInt8]?) async throws -> [UInt8]? {
        do { return try await input() } catch let error where !Task.isCancelled && !(error is CancellationError) {
            let known = CoveyError.wrapping(error)
            failure.withLock { $0 = known }
            throw known
        }
    }

    /// Sends by `body`. A write that fails has met the end of the call, which the response explains.
    func run(_ body: @escaping @Sendable () async throws -> Void) async throws {
        let over = over
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await body() }
            group.addTask { for await _ in over {} }
            do {
                try await group.next()
            } catch is RPCError {
                // The response says how the call ended.
            } catch is CancellationError {
                // The same: whoever cancelled knows.
            }
            group.cancelAll()
        }
    }

    /// Makes the call by `body`. What the caller's own side threw comes before how the call ended by it.
    func telling(_ body: () async throws -> Void) async throws {
        do { try await body() } catch {
            if let failure = failure.withLock({ $0 }) { throw failure }
            throw error
        }
        if let failure = failure.withLock({ $0 }) { throw failure }
    }
}
