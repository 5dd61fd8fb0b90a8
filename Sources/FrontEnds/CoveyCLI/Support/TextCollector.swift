internal import Synchronization

/// Collects what comes in pieces.
final class TextCollector: Sendable {
    private let bytes = Mutex<[UInt8]>([])

    /// Adds a piece.
    func take(_ piece: [UInt8]) { bytes.withLock { $0 += piece } }

    /// All of it.
    var text: String { String(decoding: bytes.withLock { $0 }, as: UTF8.self) }
}
