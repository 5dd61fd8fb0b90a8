internal import AsyncAlgorithms
package import CoveyModel
internal import CoveySystem

/// Takes the next bytes of a stream, and returns when there is room for more.
package typealias ByteSink = @Sendable ([UInt8]) async throws -> Void

/// Bytes from one task to another, without a buffer.
struct ByteChannel: Sendable {
    let base = AsyncThrowingChannel<[UInt8], any Error>()

    func send(_ bytes: [UInt8]) async throws {
        await base.send(bytes)
        try Task.checkCancellation()
    }

    func next() async throws -> [UInt8]? {
        var iterator = base.makeAsyncIterator()
        let bytes = try await iterator.next()
        try Task.checkCancellation()
        return bytes
    }
}

/// A connection with a process in a VM.
package struct GuestConnection: Sendable {
    fileprivate let outgoing = ByteChannel()
    fileprivate let incoming = ByteChannel()
    fileprivate let ended = ByteChannel()

    /// The next bytes; nil at their end. Errors: those of the connection.
    package func read() async throws -> [UInt8]? { try await incoming.next() }
    /// Bytes for a connection that has ended are dropped.
    package func write(_ bytes: [UInt8]) async throws { try await outgoing.send(bytes) }

    /// Ends the output, and waits until the process has closed its side.
    package func close() async throws {
        outgoing.base.finish()
        incoming.base.finish()
        try await withDeadline(.seconds(60), "closing a connection") { _ = try await ended.next() }
    }
}

extension StreamClient {
    /// Runs `body` with a connection, which is cut afterwards.
    package func withConnection<T: Sendable>(
        _ name: String, _ endpoint: GuestEndpoint, accepts: Bool = false, _ body: (GuestConnection) async throws -> T
    ) async throws -> T {
        let connection = GuestConnection()
        return try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                do {
                    try await dial(name, endpoint, accepts: accepts, input: connection.outgoing.next) { piece in
                        if case .bytes(let bytes) = piece { try await connection.incoming.send(bytes) }
                        if piece == .end { connection.incoming.base.finish() }
                    }
                    connection.incoming.base.finish()
                } catch { connection.incoming.base.fail(error) }
                connection.outgoing.base.finish()
                connection.ended.base.finish()
            }
            defer { group.cancelAll() }
            return try await body(connection)
        }
    }

    /// Serves the connections that processes in a VM make to an endpoint there, at most 32 at a time, until it is
    /// cancelled or cannot accept any. The client must speak first.
    ///
    /// - Parameter handle: Gets a connection and its first bytes. Its error ends that connection alone.
    package func serve(
        _ name: String, at endpoint: GuestEndpoint,
        _ handle: @escaping @Sendable (GuestConnection, [UInt8]) async throws -> Void
    ) async throws {
        enum Step { case accepted, closed, failed(any Error) }
        let (steps, report) = AsyncStream<Step>.makeStream()
        try await withThrowingDiscardingTaskGroup { group in
            var (waiting, active, iterator) = (0, 0, steps.makeAsyncIterator())
            while true {
                // More than one, because a client may connect and stay silent.
                while waiting < 3, waiting + active < 32 {
                    waiting += 1
                    group.addTask {
                        do {
                            try await withConnection(name, endpoint, accepts: true) { connection in
                                let first = try await connection.read()
                                report.yield(.accepted)
                                if let first { try? await handle(connection, first) }
                            }
                            report.yield(.closed)
                        } catch { report.yield(.failed(error)) }
                    }
                }
                switch await iterator.next() {
                case .accepted: (waiting, active) = (waiting - 1, active + 1)
                case .closed: active -= 1
                case .failed(let error): throw error
                case nil: throw CancellationError()
                }
            }
        }
    }
}
