package import CoveyModel

/// Reads one HTTP/1.1 message from a process in a VM, which is not trusted.
package struct MessageReader: Sendable {
    private static let longestLine = 16 << 10

    private let source: @Sendable () async throws -> [UInt8]?
    private var buffer: ArraySlice<UInt8>
    private var isChunked = false
    /// Bytes left of the body or of its current chunk; nil if it ends with the connection.
    private var left: Int?
    /// The words of the request line or status line.
    package private(set) var startLine: [String] = []
    package private(set) var headers: [(name: String, value: String)] = []

    /// The length of the rest of the body, if it is known.
    package var length: Int? { isChunked ? nil : left }

    package var status: Int { startLine.dropFirst().first.flatMap { Int($0) } ?? 0 }

    /// Reads the head.
    package init(first: [UInt8] = [], _ source: @escaping @Sendable () async throws -> [UInt8]?) async throws {
        (self.source, buffer) = (source, first[...])
        // An interim response has no body, and precedes the final one.
        repeat { try await readHead() } while [100, 102, 103].contains(status)
    }

    private mutating func readHead() async throws {
        (headers, left, isChunked) = ([], nil, false)
        startLine = try await line().split(separator: " ").map(String.init)
        for _ in 0..<HTTPLimits.headers {
            let parts = try await line().split(separator: ":", maxSplits: 1)
            if parts.isEmpty { return }
            headers.append((String(parts[0]), String(parts.dropFirst().first?.drop { $0 == " " } ?? "")))
            let field = parts.map { $0.lowercased().filter { $0 != " " } }
            if field == ["transfer-encoding", "chunked"] { (isChunked, left) = (true, 0) }
            if field[0] == "content-length", field.count == 2, !isChunked { left = try Self.size(field[1], radix: 10) }
        }
        throw Self.malformed
    }

    /// The next part of the body; nil at its end.
    package mutating func next() async throws -> [UInt8]? {
        if isChunked, left == 0 {
            let text = try await line()
            left = try await Self.size(String((text.isEmpty ? line() : text).prefix { $0 != ";" }), radix: 16)
            isChunked = left != 0
        }
        if left == 0 { return nil }
        while buffer.isEmpty {
            guard let more = try await source() else {
                if left == nil { return nil }
                throw Self.malformed
            }
            buffer = more[...]
        }
        let part = buffer.prefix(left ?? .max)
        buffer = buffer.dropFirst(part.count)
        left = left.map { $0 - part.count }
        return Array(part)
    }

    /// The whole body; null if it is not JSON.
    package mutating func json() async throws -> JSONValue {
        var bytes: [UInt8] = []
        while let part = try await next() {
            bytes += part
            guard bytes.count <= 16 << 20 else { throw Self.malformed }
        }
        return JSONValue(bytes: bytes) ?? .null
    }

    /// Bytes as a chunk of a body; none end it.
    package static func chunk(_ bytes: [UInt8]) -> [UInt8] {
        Array("\(String(bytes.count, radix: 16))\r\n".utf8) + bytes + [13, 10]
    }

    private mutating func line() async throws -> String {
        while true {
            if let end = buffer.firstIndex(of: 10) {
                defer { buffer = buffer[(end + 1)...] }
                return String(decoding: buffer[..<end].filter { $0 != 13 }, as: UTF8.self)
            }
            guard buffer.count < Self.longestLine, let more = try await source() else { throw Self.malformed }
            buffer = (Array(buffer) + more)[...]
        }
    }

    private static func size(_ text: String, radix: Int) throws -> Int {
        guard let size = Int(text, radix: radix), size >= 0 else { throw malformed }
        return size
    }

    private static var malformed: CoveyError {
        CoveyError(
            .unavailable, "the HTTP message from the VM is cut off or malformed",
            remedy: "see its output with covey logs")
    }
}
