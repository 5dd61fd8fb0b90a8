package import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem

/// The Model Context Protocol over a pair of streams: JSON-RPC 2.0, one message per line.
package struct MCPServer: Sendable {
    private static let versions = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"]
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
        switch (message["method"]?.text, message["id"]) {
        case ("notifications/cancelled", _): calls.use { $0[parameters["requestId"] ?? .null] }?.finish()
        case (nil, _), (_, nil): break
        case ("initialize", let id?):
            let version = Self.versions.first { $0 == parameters["protocolVersion"]?.text } ?? Self.versions[0]
            try await send(
                id, "result",
                [
                    "protocolVersion": .string(version), "capabilities": ["tools": [:]],
                    "serverInfo": ["name": "covey", "version": .string(CoveyVersion.current)],
                    "instructions": .string(sandboxes.settings.instructions),
                ])
        case ("ping", let id?): try await send(id, "result", [:])
        case ("tools/list", let id?): try await send(id, "result", .fields(["tools": Tool.all.map(\.json)]))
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
                    try await call(tool, Fields(parameters["arguments"]), id)
                } or: {
                    for await _ in cancellation {}
                }
            }
        case (let method?, let id?): try await refuse(id, -32601, "the method \(method.prefix(100)) is not supported")
        }
        return nil
    }

    private func call(_ tool: Tool, _ arguments: Fields, _ id: JSONValue) async throws {
        func content(_ text: String) -> JSONValue { .array([["type": "text", "text": .string(text)]]) }
        let result: JSONValue
        do {
            try tool.check(arguments)
            let value = try await tool.run(sandboxes, arguments)
            result = ["content": content(try value.encoded()), "structuredContent": value]
        } catch { result = ["content": content(error.oneLine), "isError": .bool(true)] }
        if !Task.isCancelled { try await send(id, "result", result) }
    }

    private func refuse(_ id: JSONValue, _ code: Int, _ message: String) async throws {
        try await send(id, "error", .fields(["code": code, "message": message]))
    }

    private func send(_ id: JSONValue, _ kind: String, _ value: JSONValue) async throws {
        try await write(Array(JSONValue.object(["jsonrpc": "2.0", "id": id, kind: value]).encoded().utf8) + [10])
    }
}
