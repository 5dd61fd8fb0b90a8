internal import CoveyModel
internal import NIOCore

/// Looks for a secret's placeholder at the start of a request's body, so that the log can say that it stays there.
struct BodySearch {
    static let finding = SecretSubstitution.unreplaced("it is in the body")
    private static let needle = Array(Secret.placeholderPrefix.utf8)

    private var left = 16 << 10
    /// The end of the last part, where a match may have begun.
    private var tail: [UInt8] = []

    /// Returns true at most once.
    mutating func finds(in part: ByteBuffer) -> Bool {
        guard left > 0 else { return false }
        let bytes = tail + part.readableBytesView.prefix(left)
        let isFound = bytes.indices.contains { bytes[$0] == Self.needle[0] && bytes[$0...].starts(with: Self.needle) }
        left = isFound ? 0 : left - part.readableBytes
        tail = bytes.suffix(Self.needle.count - 1)
        return isFound
    }
}
