internal import CoveyModel

/// One field of a serialized message. Source: protobuf's encoding guide.
///
/// Messages that are concatenated merge: lists grow, and of other fields the last one counts.
struct WireField {
    enum Value {
        case varint(UInt64)
        case double(Double)
        case bytes(ArraySlice<UInt8>)
    }

    let number: Int
    let value: Value

    init(_ number: Int, _ value: Value) { (self.number, self.value) = (number, value) }

    init(_ number: Int, bytes: some Sequence<UInt8>) { self.init(number, .bytes(ArraySlice(bytes))) }

    var bytes: ArraySlice<UInt8> { if case .bytes(let bytes) = value { bytes } else { [] } }

    var serialized: [UInt8] {
        let tag = UInt64(number) << 3
        switch value {
        case .varint(let value): return Self.varint(tag) + Self.varint(value)
        case .double(let value):
            return Self.varint(tag | 1) + (0..<8).map { UInt8(truncatingIfNeeded: value.bitPattern >> ($0 * 8)) }
        case .bytes(let bytes): return Self.varint(tag | 2) + Self.varint(UInt64(bytes.count)) + bytes
        }
    }

    /// The fields of a message that this process has serialized.
    static func all(in message: ArraySlice<UInt8>) throws(CoveyError) -> [WireField] {
        var (rest, fields) = (message, [WireField]())
        while !rest.isEmpty {
            let tag = takeVarint(&rest)
            let number = Int(tag >> 3)
            guard tag & 7 != 0 else {
                fields.append(WireField(number, .varint(takeVarint(&rest))))
                continue
            }
            let length = tag & 7 == 2 ? takeVarint(&rest) : 8
            guard tag & 7 <= 2, length <= rest.count else { throw CoveyError(.internalError, "a message is damaged") }
            let bytes = rest.prefix(Int(length))
            rest = rest.dropFirst(bytes.count)
            let value: Value =
                tag & 7 == 2
                ? .bytes(bytes) : .double(Double(bitPattern: bytes.reversed().reduce(0) { $0 << 8 | UInt64($1) }))
            fields.append(WireField(number, value))
        }
        return fields
    }

    static func takeVarint(_ bytes: inout ArraySlice<UInt8>) -> UInt64 {
        var (value, shift): (UInt64, UInt64) = (0, 0)
        while let byte = bytes.popFirst() {
            value |= UInt64(byte & 0x7F) << shift
            shift += 7
            if byte < 0x80 { break }
        }
        return value
    }

    private static func varint(_ value: UInt64) -> [UInt8] {
        value < 0x80 ? [UInt8(value)] : [UInt8(value & 0x7F) | 0x80] + varint(value >> 7)
    }
}
