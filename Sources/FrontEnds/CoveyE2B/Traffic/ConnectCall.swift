internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials
internal import HTTPTypes
internal import NIOCore

/// A call in the JSON form of the Connect protocol.
final class ConnectCall: Sendable {
    private static let streamType = "application/connect+json"

    let method: String
    private let exchange: HTTPExchange
    let isStream: Bool
    private let buffer = Guarded([UInt8]())

    init?(_ exchange: HTTPExchange) {
        let path = (exchange.head.path ?? "").split(separator: "/")
        guard path.count == 2, ["process.Process", "filesystem.Filesystem"].contains(path[0]) else { return nil }
        (self.exchange, method) = (exchange, String(path[1]))
        isStream = exchange.headers[.contentType]?.hasPrefix(Self.streamType) == true
    }

    /// The name in the Basic authorization.
    var user: String? {
        guard let header = exchange.headers[.authorization],
            let data = Data(base64Encoded: String(header.trimmingPrefix("Basic ")))
        else { return nil }
        return String(decoding: data.prefix { $0 != UInt8(ascii: ":") }, as: UTF8.self)
    }

    var timeout: Duration? {
        exchange.header("Connect-Timeout-Ms").flatMap { Int64($0) }.flatMap {
            $0 > 0 ? .milliseconds(min($0, 365 * 86_400_000)) : nil
        }
    }

    /// The only message.
    func request() async throws -> Fields {
        guard isStream else { return try await Fields(json: exchange.content.json()) }
        guard let message = try await next(), try await next() == nil else {
            throw CoveyError(.invalid, "\(method) takes one message")
        }
        return message
    }

    /// The next message of a stream. A frame is a flag byte, a 32-bit length and JSON.
    func next(patience: TimeAmount? = nil) async throws -> Fields? {
        while true {
            let frame = try buffer.use { bytes -> [UInt8]? in
                guard bytes.count >= 5 else { return nil }
                let length = bytes[1..<5].reduce(0) { $0 << 8 | Int($1) }
                guard bytes[0] == 0, length <= HTTPLimits.body else {
                    throw CoveyError(.invalid, "a message is compressed, or larger than \(HTTPLimits.body >> 20) MiB")
                }
                guard bytes.count >= 5 + length else { return nil }
                defer { bytes.removeFirst(5 + length) }
                return Array(bytes[5..<5 + length])
            }
            if let frame { return try Fields(json: frame) }
            guard let more = try await exchange.content.next(within: patience) else {
                guard buffer.use({ $0.isEmpty }) else { throw CoveyError(.invalid, "the last message is incomplete") }
                return nil
            }
            buffer.use { $0 += more.readableBytesView }
        }
    }

    func send(_ message: JSONValue) async throws { try await write(message, flag: 0) }

    /// Ends the call with its only response.
    func reply(_ message: JSONValue = [:]) async throws {
        guard isStream else { return try await exchange.reply(.ok, message) }
        try await send(message)
        try await end([:])
    }

    /// Ends the call when `body` has sent its responses.
    func stream(keepalive: JSONValue, _ body: @escaping @Sendable () async throws -> Void) async throws {
        try await untilFirst(body) { [self] in
            while true {
                // Proxies close a connection that is silent.
                try await Task.sleep(for: .seconds(30))
                if exchange.hasBegun { try await send(keepalive) }
            }
        }
        try await end([:])
    }

    func fail(_ error: any Error) async throws {
        let problem = Problem(error)
        let code =
            switch problem.error.code {
            case _ where problem.status == .badGateway: "unavailable"
            case .invalid, .unsupported: "invalid_argument"
            case .notFound: "not_found"
            case .conflict: method == "MakeDir" ? "already_exists" : "failed_precondition"
            case .denied: "permission_denied"
            case .unauthenticated: "unauthenticated"
            case .exhausted: "resource_exhausted"
            case .deadline: "deadline_exceeded"
            case .cancelled: "canceled"
            case .unavailable: "unavailable"
            case .failure, .corrupt, .internalError, .outcomeUnknown: "internal"
            }
        let value = JSONValue.fields(["code": code, "message": error.oneLine])
        try await isStream || exchange.hasBegun
            ? end(["error": value]) : exchange.reply(ControlCall.status(of: error), value)
    }

    private func end(_ message: JSONValue) async throws {
        try await write(message, flag: 2)
        try await exchange.endStream()
    }

    private func write(_ message: JSONValue, flag: UInt8) async throws {
        let bytes = Array(try message.encoded().utf8)
        let length = [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: bytes.count >> $0) }
        try await exchange.stream([flag] + length + bytes, type: Self.streamType)
    }
}
