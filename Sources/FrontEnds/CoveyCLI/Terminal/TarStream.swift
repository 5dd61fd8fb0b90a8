internal import CoveyArchive
internal import CoveyModel
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// A folder's files, folders and links as a tar archive, made piece by piece.
///
/// Owners and times are left out, so that a tree has one archive.
final class TarStream: Sendable {
    private struct State {
        /// Names in the archive, and where their content lies.
        var waiting: [(name: String, path: String)]
        var open: (file: SentFile, left: Int64, size: Int64)?
        var ended = false
    }

    private let root: String
    private let isExcluded: @Sendable (String) -> Bool
    private let state: Mutex<State>

    /// Opens a folder. Errors: ``ErrorCode/notFound``; ``ErrorCode/invalid`` for anything but a folder.
    init(folder: String, excluding isExcluded: @escaping @Sendable (String) -> Bool = { _ in false }) throws {
        self.isExcluded = isExcluded
        root = folder
        do {
            state = Mutex(State(waiting: try listFolder(folder).reversed().map { ($0, "\(folder)/\($0)") }))
        } catch {
            guard error.isErrno(ENOENT) || error.isErrno(ENOTDIR) else { throw error.coveyError }
            throw CoveyError(
                .notFound, "directory \(folder) does not exist",
                remedy: "specify a directory such as /lib/modules/VERSION")
        }
    }

    /// Files of any folders, by their last names. Errors: ``ErrorCode/notFound``, ``ErrorCode/invalid`` for two of a name.
    init(files: [String]) throws {
        isExcluded = { _ in false }
        root = files.joined(separator: ", ")
        var waiting: [(name: String, path: String)] = []
        for path in files.reversed() {
            let name = path.split(separator: "/").last.map { String($0) } ?? path
            guard !waiting.contains(where: { $0.name == name }) else {
                throw CoveyError(.invalid, "two files are named \(name)", remedy: "specify each file once")
            }
            // Says what is wrong before anything is sent.
            _ = try SentFile(path)
            waiting.append((name, path))
        }
        state = Mutex(State(waiting: waiting))
    }

    /// The next piece; nil at the end.
    func next() async throws -> [UInt8]? {
        if let (file, left, size) = state.withLock({ $0.open }) {
            guard let bytes = try await file.next(), Int64(bytes.count) <= left else {
                throw CoveyError(.conflict, "a file under \(root) changed while it was being read")
            }
            let rest = left - Int64(bytes.count)
            state.withLock { $0.open = rest > 0 ? (file, rest, size) : nil }
            return rest > 0 ? bytes : bytes + [UInt8](repeating: 0, count: TarHeader.padding(after: size))
        }
        state.withLock { while $0.waiting.last.map({ isExcluded($0.name) }) == true { $0.waiting.removeLast() } }
        guard let (name, path) = state.withLock({ $0.waiting.popLast() }) else {
            let last = state.withLock { state in
                defer { state.ended = true }
                return !state.ended
            }
            return last ? TarHeader.end : nil
        }
        return try await entry(name, path)
    }

    private func entry(_ name: String, _ path: String) async throws -> [UInt8] {
        let facts = try FileFacts(path)
        var head = TarEntry(name: Array(name.utf8), kind: .file, mode: facts.mode & 0o777)
        switch facts.kind {
        case .folder:
            let names = try listFolder(path).reversed().map { (name: "\(name)/\($0)", path: "\(path)/\($0)") }
            state.withLock { $0.waiting += names }
            head.kind = .folder
            head.name += Array("/".utf8)
        case .link:
            head.kind = .link
            head.mode = 0o777
            head.link = Array(try linkTarget(path).utf8)
        case .file:
            head.size = facts.size
            if facts.size > 0 {
                let file = try SentFile(path)
                state.withLock { $0.open = (file, facts.size, facts.size) }
            }
        case .other: return try await next() ?? []
        }
        return TarHeader.bytes(head)
    }
}
