/// The start and the end of an output.
struct BoundedText {
    private static let half = 16 << 10

    private var kept: [UInt8] = []
    private var omitted = 0

    mutating func append(_ bytes: [UInt8]) {
        kept += bytes
        guard case let excess = kept.count - 2 * Self.half, excess > 0 else { return }
        kept.removeSubrange(Self.half..<Self.half + excess)
        omitted += excess
    }

    var text: String {
        var bytes = kept
        if omitted > 0 { bytes.insert(contentsOf: "\n[\(omitted) bytes omitted]\n".utf8, at: Self.half) }
        return String(decoding: bytes, as: UTF8.self)
    }
}
