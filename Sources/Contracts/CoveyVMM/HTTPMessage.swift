package import CoveyModel

/// A request or an answer of HTTP/1.1 with its whole body.
package struct HTTPMessage: Hashable, Sendable {
    /// `PUT /actions HTTP/1.1` or `HTTP/1.1 204 No Content`.
    package var first: String
    /// The body; empty without one.
    package var body: [UInt8]

    /// The words of the first line: three of a request, two and the reason's of an answer.
    package var words: [Substring] { first.split(separator: " ") }
}

/// HTTP/1.1 as bytes come, for the small servers of VMMs: no chunks, no continuation lines, bounded. Source: RFC 9112.
package struct HTTPReader: Sendable {
    /// The most that first line and fields may take, in bytes.
    package static let longestHead = 16 << 10
    /// The most that a body may take, in bytes.
    package static let longestBody = 4 << 20

    private struct Head {
        var first: String
        var length: Int
    }

    private var buffer: [UInt8] = []
    private var searched = 0
    private var head: Head?

    /// A reader that has read nothing.
    package init() {}

    /// Whether a message has begun and not ended.
    package var isWithin: Bool { head != nil || !buffer.isEmpty }

    /// The messages that these bytes complete; one without a length has no body. Errors: ``ErrorCode/corrupt``, after
    /// which the connection is of no use.
    package mutating func receive(_ bytes: [UInt8]) throws(CoveyError) -> [HTTPMessage] {
        buffer += bytes
        var messages: [HTTPMessage] = []
        while true {
            if head == nil {
                guard let end = endOfHead() else {
                    guard buffer.count <= Self.longestHead else { throw Self.corrupt("unterminated header") }
                    return messages
                }
                guard end <= Self.longestHead else { throw Self.corrupt("header too long") }
                head = try Self.parse(buffer[..<end])
                buffer.removeFirst(end)
                searched = 0
            }
            guard let head, buffer.count >= head.length else { return messages }
            let body = Array(buffer.prefix(head.length))
            buffer.removeFirst(head.length)
            self.head = nil
            // An interim answer stands before the one that counts.
            if !head.first.hasPrefix("HTTP/1.1 1") { messages.append(HTTPMessage(first: head.first, body: body)) }
        }
    }

    /// Where the head ends, the empty line included; nil before it is whole.
    private mutating func endOfHead() -> Int? {
        let mark: [UInt8] = [13, 10, 13, 10]
        var index = max(searched - 3, 0)
        while index + 4 <= buffer.count {
            if buffer[index..<(index + 4)].elementsEqual(mark) { return index + 4 }
            index += 1
        }
        searched = buffer.count
        return nil
    }

    private static func parse(_ bytes: ArraySlice<UInt8>) throws(CoveyError) -> Head {
        // Swift holds \r\n for one character.
        var lines = String(decoding: bytes, as: UTF8.self).split(separator: "\r\n")
        guard !lines.isEmpty else { throw corrupt("empty header") }
        let first = lines.removeFirst()
        guard first.split(separator: " ").count >= 2, first.contains("HTTP/1.") else {
            throw corrupt("not HTTP/1.1: \(first.prefix(80))")
        }
        var length: Int?
        for line in lines {
            guard let colon = line.firstIndex(of: ":") else { throw corrupt("header field without a colon") }
            let name = line[..<colon].lowercased()
            let value = line[line.index(after: colon)...].drop { $0 == " " || $0 == "\t" }
            if name == "transfer-encoding" { throw corrupt("unsupported transfer encoding (\(value.prefix(40)))") }
            guard name == "content-length" else { continue }
            let digits = value.prefix { $0 != " " && $0 != "\t" }
            guard let number = Int(digits), digits.allSatisfy(\.isNumber), length ?? number == number else {
                throw corrupt("invalid content length (\(value.prefix(40)))")
            }
            guard number <= longestBody else { throw corrupt("a body of \(number) bytes") }
            length = number
        }
        return Head(first: String(first), length: length ?? 0)
    }

    private static func corrupt(_ what: String) -> CoveyError { CoveyError(.corrupt, "invalid HTTP message: \(what)") }
}
