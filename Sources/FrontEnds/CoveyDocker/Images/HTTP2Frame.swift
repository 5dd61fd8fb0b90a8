/// A frame of a connection that is relayed, not terminated. Source: RFC 9113, sections 4.1 and 6.
struct HTTP2Frame {
    enum Kind: UInt8 {
        case data = 0
        case headers = 1
        case settings = 4
        case goAway = 7
    }

    static let prefaceLength = 24
    static let endStream: UInt8 = 1
    static let acknowledges: UInt8 = 1
    private static let headerLength = 9

    let bytes: [UInt8]

    var kind: Kind? { Kind(rawValue: bytes[3]) }
    var flags: UInt8 { bytes[4] }
    var stream: Int { Self.number(bytes[5..<Self.headerLength]) }
    var payload: ArraySlice<UInt8> { bytes[Self.headerLength...] }

    /// A frame about the whole connection.
    init(_ kind: Kind, flags: UInt8 = 0, _ payload: [UInt8] = []) {
        let length = [16, 8, 0].map { UInt8(truncatingIfNeeded: payload.count >> $0) }
        bytes = length + [kind.rawValue, flags, 0, 0, 0, 0] + payload
    }

    /// Takes a frame from the front; nil while it is incomplete.
    init?(takingFrom rest: inout ArraySlice<UInt8>) {
        let end = Self.headerLength + Self.number(rest.prefix(3))
        guard rest.count >= end else { return nil }
        bytes = Array(rest.prefix(end))
        rest = rest.dropFirst(end)
    }

    private static func number(_ bytes: ArraySlice<UInt8>) -> Int { bytes.reduce(0) { $0 << 8 | Int($1) } }
}
