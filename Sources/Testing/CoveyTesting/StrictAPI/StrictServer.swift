package import CoveyModel
package import CoveySystem
internal import CoveyVMM
internal import FoundationEssentials
internal import Glibc
internal import Synchronization

/// What a server answers.
package struct APIAnswer: Hashable, Sendable {
    /// 200, 204, 400 …
    package var status: Int
    /// JSON; nil is an answer without a body.
    package var body: JSONValue?

    /// Makes an answer.
    package init(_ status: Int, _ body: JSONValue? = nil) {
        self.status = status
        self.body = body
    }
}

/// A server of HTTP/1.1 on a Unix socket that lets through to its handler only what an API table allows, in the
/// order in which it came, one request at a time, as the VMMs' own servers do.
package final class StrictServer: Sendable {
    private struct State {
        var requests: [APIRequest] = []
        var refusals: [String] = []
        var connections: [ObjectIdentifier: ByteStream] = [:]
        var tasks: [Task<Void, Never>] = []
        var isStopped = false
    }

    private let table: APITable
    private let reactor: Reactor
    private let listener: SharedDescriptor
    private let refuse: @Sendable (String) -> APIAnswer
    private let handler: @Sendable (APIRequest) async -> APIAnswer
    private let turns = Turns<Int>()
    private let state = Mutex(State())

    /// Listens on a socket, from now until ``stop()``.
    ///
    /// - Parameters:
    ///   - refuse: What the VMM answers to a request that it does not know or understand.
    ///   - handler: Plays the VMM's states; called for allowed requests alone.
    /// - Throws: `SystemError` where the socket cannot be made.
    package init(
        _ table: APITable, socket: String, reactor: Reactor,
        refuse: @escaping @Sendable (String) -> APIAnswer = {
            APIAnswer(400, .object(["fault_message": .string($0)]))
        },
        handler: @escaping @Sendable (APIRequest) async -> APIAnswer
    ) throws {
        self.table = table
        self.reactor = reactor
        self.refuse = refuse
        self.handler = handler
        listener = SharedDescriptor(try listenUnix(socket))
        // Ends by `stop()`, which cancels it.
        let task = Task { await self.accept() }
        state.withLock { $0.tasks.append(task) }
    }

    /// The requests that the table allows, in their order.
    package var requests: [APIRequest] { state.withLock { $0.requests } }

    /// Why requests were refused as being against the table; a driver that is right leaves it empty.
    package var refusals: [String] { state.withLock { $0.refusals } }

    /// Ends all connections and takes no more.
    package func stop() {
        let (connections, tasks) = state.withLock { state in
            state.isStopped = true
            defer {
                state.connections = [:]
                state.tasks = []
            }
            return (state.connections.values.map { $0 }, state.tasks)
        }
        for task in tasks { task.cancel() }
        // Whoever connects from now on is refused, though the descriptor is open until the last task has ended.
        _ = Glibc.shutdown(listener.raw, Int32(SHUT_RDWR))
        for connection in connections { connection.shutdown() }
    }

    private func accept() async {
        do {
            while !Task.isCancelled {
                guard let socket = try acceptUnix(listener.raw) else {
                    try await reactor.readable(listener.raw)
                    continue
                }
                let stream = try ByteStream(socket, reactor: reactor)
                let task = Task { await self.serve(stream) }
                let isStopped = state.withLock { state in
                    if !state.isStopped {
                        state.connections[ObjectIdentifier(stream)] = stream
                        state.tasks.append(task)
                    }
                    return state.isStopped
                }
                if isStopped { stream.shutdown() }
            }
        } catch {
            // It was stopped.
        }
    }

    private func serve(_ stream: ByteStream) async {
        defer {
            stream.shutdown()
            state.withLock { _ = $0.connections.removeValue(forKey: ObjectIdentifier(stream)) }
        }
        var reader = HTTPReader()
        do {
            while true {
                let bytes = try await stream.read()
                if bytes.isEmpty { return }
                for message in try reader.receive(bytes) {
                    let answer = try await turns.run(0) { await self.answer(message) }
                    try await stream.write(Self.bytes(answer))
                }
            }
        } catch {
            // The client is gone, or speaks no HTTP: the connection's end tells it.
        }
    }

    private func answer(_ message: HTTPMessage) async -> APIAnswer {
        let words = message.words
        guard words.count == 3 else { return refuse("no request: \(message.first)") }
        do throws(CoveyError) {
            let request = try table.check(method: String(words[0]), path: String(words[1]), body: message.body)
            state.withLock { $0.requests.append(request) }
            return await handler(request)
        } catch {
            state.withLock { $0.refusals.append(error.message) }
            return refuse(error.message)
        }
    }

    private static func bytes(_ answer: APIAnswer) -> [UInt8] {
        var head = "HTTP/1.1 \(answer.status) \r\nServer: strict\r\nConnection: keep-alive\r\n"
        guard let body = answer.body else { return Array((head + "\r\n").utf8) }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        // Every JSONValue can be written.
        let text = (try? encoder.encode(body)).map(Array.init) ?? []
        head += "Content-Type: application/json\r\nContent-Length: \(text.count)\r\n\r\n"
        return Array(head.utf8) + text
    }
}
