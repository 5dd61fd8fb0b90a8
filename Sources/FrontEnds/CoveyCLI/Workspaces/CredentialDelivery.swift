internal import CoveyArchive
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// Puts credentials into a machine's memory. Its disk, which may go to the trash or into a backup, gets only links.
///
/// Their content goes through the guest channel as an archive: never through an argument, a variable or a log. A file is
/// there with its mode at once.
struct CredentialDelivery: Sendable {
    private static let largest = 1 << 20
    private static let pool = BlockingPool("covey-workspace")

    let shell: GuestShell

    /// Where the content of a path is. `/dev` is in memory with every image, and no init empties it.
    static func place(of path: String) -> String { "/dev/.covey-credentials\(path)" }

    /// Sends the files whose links lead to nothing.
    func sendMissing(_ files: [CredentialFile]) async throws {
        let able = try await shell.abilities()
        let told = try await shell.byRoot.succeed(
            "looking for credentials", GuestScripts.dangling, files.map { able.path($0.target) })
        let missing = files.enumerated().filter { told.lines.contains("\($0.offset)") }.map(\.element)
        _ = try await send(missing) { _ in }
    }

    /// Sends files; those that are not required and not here are left out. Returns the paths in the machine.
    ///
    /// - Parameter willSend: Hears these paths before anything is sent.
    func send(_ files: [CredentialFile], willSend: ([String]) async throws -> Void) async throws -> [String] {
        let able = try await shell.abilities()
        var archive: [UInt8] = []
        var paths: [String] = []
        for file in files {
            guard let bytes = try await Self.pool.run({ try Self.content(of: file) }) else { continue }
            if KnownCredentials.rotates(file.source, content: bytes) {
                note(
                    "warning: \(file.source) has a refresh token that rotates, so using the copy may sign you out here; "
                        + "prefer an API key with --secret")
            }
            let target = able.path(file.target)
            archive += Self.entries(for: target, content: bytes, mode: file.mode, owner: able)
            paths.append(target)
        }
        guard !paths.isEmpty else { return [] }
        try await willSend(paths)
        let pieces = Pieces(archive + TarHeader.end)
        // By root, who reaches every path, and exactly: each file is its owner's at once.
        let wish = UnpackWish(path: "/", isExact: true, isPlainArchive: true)
        try await shell.client.streams.unpack(shell.machine, wish) {
            pieces.next()
        } note: {
            note($0)
        }
        return paths
    }

    /// The file in memory, and the link to it.
    private static func entries(for target: String, content: [UInt8], mode: UInt32, owner: GuestAbilities) -> [UInt8] {
        func entry(_ path: String, _ kind: TarEntry.Kind, _ mode: UInt32) -> TarEntry {
            let name = Array(path.utf8.drop { $0 == UInt8(ascii: "/") })
            return TarEntry(name: name, kind: kind, mode: mode, user: owner.user, group: owner.group)
        }
        func folders(of path: String) -> [UInt8] {
            var folder = ""
            return parentFolder(path).split(separator: "/").flatMap { name in
                folder += "\(name)/"
                return TarHeader.bytes(entry(folder, .folder, 0o700))
            }
        }
        let place = place(of: target)
        var file = entry(place, .file, mode)
        file.size = Int64(content.count)
        var link = entry(target, .link, 0o777)
        link.link = Array(place.utf8)
        let padding = [UInt8](repeating: 0, count: TarHeader.padding(after: file.size))
        return [
            folders(of: place), TarHeader.bytes(file), content, padding, folders(of: target), TarHeader.bytes(link),
        ]
        .flatMap(\.self)
    }

    private static func content(of file: CredentialFile) throws -> [UInt8]? {
        do throws(SystemError) {
            return try readFile(file.source, limit: largest)
        } catch {
            if error.isErrno(ENOENT) || error.isErrno(ENOTDIR) {
                guard file.isRequired else { return nil }
                throw CoveyError(
                    .notFound, "\(file.source) does not exist", remedy: "remove it from workspace.credentials")
            }
            throw error
        }
    }
}

/// Bytes in pieces.
private final class Pieces: Sendable {
    private let rest: Mutex<ArraySlice<UInt8>>
    init(_ bytes: [UInt8]) { rest = Mutex(bytes[...]) }
    func next() -> [UInt8]? {
        rest.withLock { rest in
            guard !rest.isEmpty else { return nil }
            let piece = Array(rest.prefix(256 << 10))
            rest = rest.dropFirst(piece.count)
            return piece
        }
    }
}
