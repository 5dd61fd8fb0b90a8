package import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem

/// The Model Context Protocol over a pair of streams: JSON-RPC 2.0, one message per line.
package struct MCPServer: Sendable {
    private static let progressInterval = 5
    private static let mostCalls = 32

    private let sandboxes: Sandboxes
    private let write: ByteSink
    /// Finishing a call's stream cancels it.
    private let calls = Guarded([JSONValue: AsyncStream<Void>.Continuation]())

    /// - Parameter write: Writes one message. It is called concurrently.
    package init(_ client: CoveyClient, _ settings: SandboxSettings, write: @escaping ByteSink) {
        (sandboxes, self.write) = (Sandboxes(client, settings), write)
    }

    /// Serves until the input ends or the task is cancelled, and then deletes its sandboxes.
    package func run(read: @escaping @Sendable () async throws -> [UInt8]?) async throws {
        var failure: (any Error)?
        do {
            try await untilFirst {
                try await serve(read)
            } or: {
                try await sandboxes.renewLeases()
            }
        } catch { failure = error }
        await Task { await sandboxes.deleteAll() }.value
        if let failure { throw failure }
    }

    private func serve(_ read: () async throws -> [UInt8]?) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            var line: [UInt8] = []
            while let bytes = try await read() {
                for (index, piece) in bytes.split(separator: 10, omittingEmptySubsequences: false).enumerated() {
                    if index > 0 {
                        if line.contains(where: { $0 > 32 }), let call = try await handle(line) {
                            group.addTask(operation: call)
                        }
                        line = []
                    }
                    if line.count <= 16 << 20 { line += piece }
                }
            }
            group.cancelAll()
        }
    }

    /// Answers a message, or returns the work that will.
    private func handle(_ line: [UInt8]) async throws -> (@Sendable () async throws -> Void)? {
        guard let message = JSONValue(bytes: line), !message.members.isEmpty else {
            try await refuse(.null, -32700, "a message must be a JSON object of at most 16 MiB, on one line")
            return nil
        }
        let parameters = message["params"] ?? [:]
        let revision = Revision(of: parameters)
        if let refusal = revision.refusal, let id = message["id"] {
            try await send(id, "error", refusal)
            return nil
        }
        let offer: JSONValue = [
            "capabilities": ["tools": [:]], "instructions": .string(sandboxes.settings.instructions),
        ]
        switch (message["method"]?.text, message["id"]) {
        case ("notifications/cancelled", _): calls.use { $0[parameters["requestId"] ?? .null] }?.finish()
        case (nil, _), (_, nil): break
        case ("initialize", let id?):
            let version =
                Revision.negotiated.first { $0 == parameters["protocolVersion"]?.text } ?? Revision.negotiated[0]
            try await send(id, "result", offer.with(["protocolVersion": version, "serverInfo": Revision.server]))
        case ("server/discover", let id?):
            let result = offer.with(["supportedVersions": Revision.stateless])
            try await send(id, "result", revision.complete(result, isCacheable: true))
        case ("ping", let id?): try await send(id, "result", revision.complete([:]))
        case ("tools/list", let id?):
            try await send(id, "result", revision.complete(.fields(["tools": Tool.all.map(\.json)]), isCacheable: true))
        case ("tools/call", let id?):
            guard let tool = Tool.all.first(where: { $0.name == parameters["name"]?.text }) else {
                try await refuse(id, -32602, "there is no such tool")
                break
            }
            guard calls.use({ $0.count < Self.mostCalls && $0[id] == nil }) else {
                try await refuse(id, -32600, "at most \(Self.mostCalls) calls, with different ids, run at a time")
                break
            }
            let (cancellation, cancel) = AsyncStream<Void>.makeStream()
            calls.use { $0[id] = cancel }
            return {
                defer { calls.use { $0[id] = nil } }
                try await untilFirst {
                    let result = await reportingProgress(to: parameters["_meta"]?["progressToken"]) {
                        await call(tool, Fields(parameters["arguments"]))
                    }
                    if !Task.isCancelled { try await send(id, "result", revision.complete(result)) }
                } or: {
                    for await _ in cancellation {}
                }
            }
        case (let method?, let id?): try await refuse(id, -32601, "the method \(method.prefix(100)) is not supported")
        }
        return nil
    }

    private func call(_ tool: Tool, _ arguments: Fields) async -> JSONValue {
        func content(_ text: String) -> JSONValue { .array([["type": "text", "text": .string(text)]]) }
        do {
            try tool.check(arguments)
            let value = try await tool.run(sandboxes, arguments)
            return ["content": content(try value.encoded()), "structuredContent": value]
        } catch {
            let explained = await sandboxes.explain(error, in: arguments.members["sandbox"]?.text)
            return ["content": content(explained.oneLine), "isError": .bool(true)]
        }
    }

    /// Reports the seconds that have passed, which lets a client extend its timeout.
    private func reportingProgress(to token: JSONValue?, _ work: () async -> JSONValue) async -> JSONValue {
        guard let token else { return await work() }
        return await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                for step in 1... {
                    // A command gives no sign of its progress.
                    try await Task.sleep(for: .seconds(Self.progressInterval))
                    let progress = JSONValue.fields(["progressToken": token, "progress": step * Self.progressInterval])
                    try await send(["method": "notifications/progress", "params": progress])
                }
            }
            defer { group.cancelAll() }
            return await work()
        }
    }

    private func refuse(_ id: JSONValue, _ code: Int, _ message: String) async throws {
        try await send(id, "error", .fields(["code": code, "message": message]))
    }

    private func send(_ id: JSONValue, _ kind: String, _ value: JSONValue) async throws {
        try await send(.object(["id": id, kind: value]))
    }

    private func send(_ message: JSONValue) async throws {
        try await write(Array(message.with(["jsonrpc": "2.0"]).encoded().utf8) + [10])
    }
}
