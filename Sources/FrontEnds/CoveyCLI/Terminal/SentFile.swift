internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// A local file, read in pieces.
final class SentFile: Sendable {
    static let piece = 1 << 20

    private let file: FileDescriptor
    private let pool = BlockingPool("covey-file")

    /// Opens a regular file. Errors: ``ErrorCode/notFound``, ``ErrorCode/invalid`` for anything but a file.
    ///
    /// - Parameter remedy: What can be named instead.
    init(_ path: String, remedy: String = "specify debian, a .deb, a bzImage or an ELF file") throws {
        do {
            file = try openFile(path, [.readOnly, .nonBlocking])
        } catch {
            guard error.isErrno(ENOENT) else { throw error.coveyError }
            throw CoveyError(.notFound, "file \(path) does not exist", remedy: remedy)
        }
        guard try FileFacts(descriptor: file.raw).kind == .file else {
            throw CoveyError(.invalid, "\(path) is not a regular file", remedy: remedy)
        }
    }

    /// The next piece; nil at the end.
    func next() async throws -> [UInt8]? {
        let descriptor = file.raw
        let bytes = try await pool.run { try readSome(descriptor, limit: SentFile.piece) }
        guard let bytes, !bytes.isEmpty else { return nil }
        return bytes
    }
}
