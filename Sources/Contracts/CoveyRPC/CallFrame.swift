package import GRPCCore

/// One part of a call on the local socket: a kind byte, a big-endian length of four bytes, and the payload.
///
/// The format is in `docs/adr/0094-light-client.md`.
package enum CallFrame: Equatable, Sendable {
    /// The first frame of a request: `package.Service/Method`.
    case method(String)
    case metadata(Metadata)
    case message([UInt8])
    /// The request is complete. One that ends without it was abandoned.
    case end
    case status(Status, Metadata)
    /// The daemon still runs.
    case heartbeat

    /// What each side sends first. An HTTP/2 client begins with `P`, and its server with a zero byte.
    package static let greeting = Array("COVEY/1\n".utf8)
    static let headerSize = 5

    private enum Kind: UInt8 { case method = 1, metadata, message, end, status, heartbeat }

    static var malformed: RPCError { RPCError(code: .internalError, message: "the peer sent a malformed frame") }

    func append(to bytes: inout [UInt8]) {
        let (kind, payload) = parts
        bytes.append(kind.rawValue)
        bytes.appendSized(payload)
    }

    private var parts: (Kind, [UInt8]) {
        switch self {
        case .method(let name): return (.method, Array(name.utf8))
        case .metadata(let metadata): return (.metadata, Self.encode(metadata))
        case .message(let bytes): return (.message, bytes)
        case .end: return (.end, [])
        case .heartbeat: return (.heartbeat, [])
        case .status(let status, let trailers):
            var payload = [UInt8(truncatingIfNeeded: status.code.rawValue)]
            payload.appendSized(Array(status.message.utf8))
            return (.status, payload + Self.encode(trailers))
        }
    }

    /// The payload's length in a header; nil while the header is incomplete.
    static func length(in bytes: ArraySlice<UInt8>) -> Int? {
        var rest = bytes.dropFirst()
        return rest.takeLength()
    }

    init(kind: UInt8, payload: ArraySlice<UInt8>) throws {
        switch Kind(rawValue: kind) {
        case .method: self = .method(String(decoding: payload, as: UTF8.self))
        case .metadata: self = .metadata(try Self.decode(payload))
        case .message: self = .message(Array(payload))
        case .end: self = .end
        case .heartbeat: self = .heartbeat
        case .status:
            var rest = payload
            guard let number = rest.popFirst(), let code = Status.Code(rawValue: Int(number)),
                let message = rest.takeSized()
            else { throw Self.malformed }
            let status = Status(code: code, message: String(decoding: message, as: UTF8.self))
            self = .status(status, try Self.decode(rest))
        case nil: throw Self.malformed
        }
    }

    private static func encode(_ metadata: Metadata) -> [UInt8] {
        var bytes: [UInt8] = []
        for (key, value) in metadata {
            bytes.appendSized(Array(key.utf8))
            switch value {
            case .string(let text): bytes.appendSized(Array(text.utf8))
            case .binary(let data): bytes.appendSized(data)
            }
        }
        return bytes
    }

    private static func decode(_ bytes: ArraySlice<UInt8>) throws -> Metadata {
        var rest = bytes
        var metadata = Metadata()
        while !rest.isEmpty {
            guard let name = rest.takeSized(), let value = rest.takeSized() else { throw malformed }
            let key = String(decoding: name, as: UTF8.self)
            if key.hasSuffix("-bin") {
                metadata.addBinary(Array(value), forKey: key)
            } else {
                metadata.addString(String(decoding: value, as: UTF8.self), forKey: key)
            }
        }
        return metadata
    }
}

extension [UInt8] {
    fileprivate mutating func appendSized(_ bytes: [UInt8]) {
        Swift.withUnsafeBytes(of: UInt32(clamping: bytes.count).bigEndian) { append(contentsOf: $0) }
        append(contentsOf: bytes)
    }
}

extension ArraySlice<UInt8> {
    fileprivate mutating func takeLength() -> Int? {
        guard count >= 4 else { return nil }
        defer { removeFirst(4) }
        return prefix(4).reduce(0) { $0 << 8 | Int($1) }
    }

    fileprivate mutating func takeSized() -> ArraySlice<UInt8>? {
        guard let length = takeLength(), length <= count else { return nil }
        defer { removeFirst(length) }
        return prefix(length)
    }
}
