internal import HTTPTypes

/// The path and query of a URL, decoded. Source: RFC 3986, and the form encoding of the WHATWG URL standard.
package struct RequestTarget: Sendable {
    package let path: [String]
    package let query: [(name: String, value: String)]

    package init(_ text: String) throws(Problem) {
        let parts = Array(text.utf8).split(separator: UInt8(ascii: "?"), maxSplits: 1, omittingEmptySubsequences: false)
        let segments = parts[0].split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).dropFirst()
        path = try segments.map { segment throws(Problem) in try Self.decode(segment, isQuery: false) }
        query = try parts.dropFirst().flatMap { $0.split(separator: UInt8(ascii: "&")) }.map { pair throws(Problem) in
            let name = pair.prefix { $0 != UInt8(ascii: "=") }
            return (
                try Self.decode(name, isQuery: true), try Self.decode(pair.dropFirst(name.count + 1), isQuery: true)
            )
        }
    }

    package subscript(name: String) -> String? { query.last { $0.name == name }?.value }

    package static func decode(_ encoded: ArraySlice<UInt8>, isQuery: Bool) throws(Problem) -> String {
        var (rest, bytes) = (encoded, [UInt8]())
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(isQuery && byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
                continue
            }
            let digits = rest.prefix(2).compactMap { Character(Unicode.Scalar($0)).hexDigitValue }
            guard digits.count == 2 else {
                throw Problem(.badRequest, "the URL has a % without two hexadecimal digits", remedy: "write % as %25")
            }
            bytes.append(UInt8(digits[0] << 4 | digits[1]))
            rest = rest.dropFirst(2)
        }
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw Problem(.badRequest, "the URL is not valid UTF-8")
        }
        return text
    }
}
