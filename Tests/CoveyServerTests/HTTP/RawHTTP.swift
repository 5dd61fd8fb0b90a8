import CoveyClient
import CoveyModel
import FoundationEssentials
import NIOCore
import NIOPosix
import Testing

@testable import CoveyHTTP
@testable import CoveyServer

/// An HTTP client that sends exactly what it is given, also when that is wrong.
struct RawHTTP: Sendable {
    struct Response {
        var status: Int
        var headers: [String: String]
        var body: String

        /// A value of the JSON body, by keys and indexes.
        subscript(path: String...) -> JSONValue? {
            path.reduce(try? JSONDecoder().decode(JSONValue.self, from: Data(body.utf8))) { value, key in
                if case .array(let items) = value { return Int(key).flatMap { items.dropFirst($0).first } }
                if case .object(let fields) = value { return fields[key] }
                return nil
            }
        }

        var detail: String { self["detail"]?.text ?? "" }
    }

    final class Connection {
        let channel: any Channel
        private var input: NIOAsyncChannelInboundStream<ByteBuffer>.AsyncIterator
        private var held: [UInt8] = []

        init(_ channel: any Channel, _ input: NIOAsyncChannelInboundStream<ByteBuffer>) {
            (self.channel, self.input) = (channel, input.makeAsyncIterator())
        }

        func send(_ text: String) async throws { try await channel.writeAndFlush(ByteBuffer(string: text)) }

        /// Nil if the connection ends first.
        func read(_ count: Int) async throws -> [UInt8]? {
            while held.count < count {
                guard let more = try await input.next() else { return nil }
                held += more.readableBytesView
            }
            defer { held.removeFirst(count) }
            return Array(held.prefix(count))
        }

        func line() async throws -> String {
            var bytes: [UInt8] = []
            while bytes.suffix(2) != [13, 10] { bytes += try #require(try await read(1)) }
            return String(decoding: bytes.dropLast(2), as: UTF8.self)
        }

        func head() async throws -> Response {
            let status = try #require(Int(try await line().split(separator: " ")[1]))
            var response = Response(status: status, headers: [:], body: "")
            while case let parts = try await line().split(separator: ": ", maxSplits: 1), parts.count == 2 {
                response.headers[parts[0].lowercased()] = String(parts[1])
            }
            return response
        }

        /// Empty at the body's end.
        func chunk() async throws -> String {
            let size = try #require(Int(try await line(), radix: 16))
            return String(decoding: try #require(try await read(size + 2)).dropLast(2), as: UTF8.self)
        }

        /// The next server-sent event that is not a heartbeat.
        func event() async throws -> String {
            while true { if case let text = try await chunk(), text != ":\n\n" { return text } }
        }

        func response() async throws -> Response {
            var response = try await head()
            if let length = response.headers["content-length"].flatMap({ Int($0) }) {
                response.body = String(decoding: try #require(try await read(length)), as: UTF8.self)
            } else {
                while case let text = try await chunk(), !text.isEmpty { response.body += text }
            }
            return response
        }

        /// Sends a short WebSocket frame, with a mask of zeros.
        func frame(_ opcode: UInt8, _ text: String) async throws {
            let bytes = [0x80 | opcode, 0x80 | UInt8(text.utf8.count), 0, 0, 0, 0] + text.utf8
            try await channel.writeAndFlush(ByteBuffer(bytes: bytes))
        }

        /// The next frame that is not a ping, as its opcode and content.
        func frame() async throws -> String {
            let head = try #require(try await read(2))
            let length = head[1] < 126 ? Int(head[1]) : try #require(try await read(2)).reduce(0) { $0 << 8 | Int($1) }
            let (opcode, data) = (head[0] & 15, try #require(try await read(length)))
            if opcode == 9 { return try await frame() }
            return "\(opcode) "
                + (opcode == 8 ? "\(Int(data[0]) << 8 | Int(data[1]))" : String(decoding: data, as: UTF8.self))
        }
    }

    static let handshake = [
        "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13",
        "Sec-WebSocket-Key: AAECAwQFBgcICQoLDA0ODw==",
    ]

    let port: Int
    var token: String?

    func connect<T>(_ body: (Connection) async throws -> T) async throws -> T {
        let channel = try await ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .connect(host: "127.0.0.1", port: port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
                }
            }
        return try await channel.executeThenClose { input, _ in try await body(Connection(channel.channel, input)) }
    }

    func text(_ method: String, _ path: String, headers: [String] = [], body: String = "") -> String {
        let usual = ["Host: 127.0.0.1:\(port)", "Content-Length: \(body.utf8.count)"].filter { usual in
            !headers.contains { $0.prefix(9) == usual.prefix(9) || $0.hasPrefix("Host") && usual.hasPrefix("Host") }
        }
        let lines =
            ["\(method) \(path) HTTP/1.1"] + usual + headers + (token.map { ["Authorization: Bearer \($0)"] } ?? [])
        return lines.joined(separator: "\r\n") + "\r\n\r\n" + body
    }

    /// Sends a request, and reads the response's head.
    func open<T>(
        _ path: String, method: String = "GET", headers: [String] = [], body: String = "",
        _ then: (Response, Connection) async throws -> T
    ) async throws -> T {
        try await connect { connection in
            try await connection.send(text(method, path, headers: headers, body: body))
            return try await then(try await connection.head(), connection)
        }
    }

    func status(_ method: String, _ path: String, headers: [String] = [], body: String = "") async throws -> Int {
        try await open(path, method: method, headers: headers, body: body) { response, _ in response.status }
    }

    func callAsFunction(_ method: String, _ path: String, _ body: String = "", headers: [String] = []) async throws
        -> Response
    {
        try await raw(text(method, path, headers: headers, body: body))
    }

    func raw(_ request: String) async throws -> Response {
        try await connect { connection in
            try await connection.send(request)
            return try await connection.response()
        }
    }
}

extension JSONValue {
    var text: String? { if case .string(let text) = self { text } else { nil } }
}

extension TestCluster {
    func http(_ token: String?, on node: String = "a") async throws -> RawHTTP {
        let url = try await CoveyClient.connect(to: DaemonEndpoint(socket: "\(folder)/\(node).sock")) {
            try await $0.access.loginURL(role: "viewer").url
        }
        return RawHTTP(port: try #require(url.firstMatch(of: /:(\d+)\//).flatMap { Int($0.1) }), token: token)
    }

    /// A cluster with an image, a running VM `web`, and an administrator's client.
    static func withHTTP(
        nodes: Int = 1, limits: RemoteLimits = generous, http: HTTPLimits = HTTPLimits(),
        _ body: @Sendable (TestCluster, RawHTTP) async throws -> Void
    ) async throws {
        try await with(nodes: nodes, limits: limits, http: http) { cluster in
            try await cluster.addBase()
            try await cluster.addMachine("web", in: "default")
            try await body(cluster, try await cluster.http(try await cluster.token("cluster-admin", in: nil)))
        }
    }
}
