internal import CCovey
internal import CoveyArchive
internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials
internal import Glibc

/// The process that reads or writes a host directory for a backup. It is confined as the server of a share is, and its
/// root is that share. It takes one request on each line of its standard input, and answers on its standard output.
package enum DirectoryProgram {
    enum Request: Codable, Sendable {
        case measure(identity: [UInt64], isFile: Bool, skipping: [String])
        case pass(isFinal: Bool)
        /// These three need the host's root directory as the share. The ids are the user's own in the namespace.
        case examine(path: String, user: UInt32, group: UInt32)
        case unpack(path: String, user: UInt32, group: UInt32, isFile: Bool, replaces: Bool)
        case undo(before: DirectoryState, aside: String?, user: UInt32, group: UInt32)
    }

    struct Response: Codable, Sendable {
        var error: CoveyError?
        var size: Int64 = 0
        var mounts: [String] = []
        var parts: [Range<Int64>] = []
        var state: DirectoryState?
        var unpacked: UnpackedDirectory = UnpackedDirectory()
    }

    /// The daemon's only argument for it.
    package static let argument: String = "--internal-directory"
    static let archive: Int32 = 3

    /// Runs until its input ends. It must have the process to itself.
    package static func run() -> Int32 {
        var snapshot: FolderSnapshot?
        umask(0o022)
        while let line = readLine() {
            var response: Response = Response()
            do {
                response = try answer(JSONDecoder().decode(Request.self, from: Data(line.utf8)), &snapshot)
            } catch { response.error = .wrapping(error) }
            do { try writeAll(STDOUT_FILENO, Array(try JSONEncoder().encode(response)) + [10]) } catch { return 1 }
        }
        return 0
    }

    private static func answer(_ request: Request, _ snapshot: inout FolderSnapshot?) throws -> Response {
        var response: Response = Response()
        switch request {
        case .measure(let identity, let isFile, let skipping):
            let null: FileDescriptor = try openFile("/dev/null", .writeOnly)
            let table: String = String(decoding: try readFile("/proc/self/mountinfo", limit: 16 << 20), as: UTF8.self)
            response.mounts = isFile ? [] : mounts(in: table, below: ServedFolder.seenAt)
            try enterShare()
            let path: String = isFile ? "/\(COVEY_SERVED_FILE)" : ""
            var facts: stat = stat()
            guard stat(isFile ? path : "/", &facts) == 0, identity == [UInt64(facts.st_dev), UInt64(facts.st_ino)]
            else {
                throw CoveyError(.conflict, "it was replaced meanwhile")
            }
            snapshot = FolderSnapshot(of: path, isFile: isFile, skipping: skipping + response.mounts, to: archive)
            response.size = try snapshot?.measure(to: null.raw) ?? 0
            try null.close()
        case .pass(let isFinal): response.parts = try snapshot?.pass(isFinal: isFinal) ?? []
        case .examine(let path, let user, let group):
            try enterShare(as: (user, group))
            response.state = try RestoreUndo.examine(path)
        case .undo(let before, let aside, let user, let group):
            try enterShare(as: (user, group))
            try RestoreUndo.run(to: before, aside: aside)
        case .unpack(let path, let user, let group, let isFile, let replaces):
            let users: [ClosedRange<UInt64>] = try ids(in: "/proc/self/uid_map")
            let groups: [ClosedRange<UInt64>] = try ids(in: "/proc/self/gid_map")
            try enterShare(as: (user, group))
            response.unpacked = try FolderRestore(to: path).unpack(from: archive, isFile: isFile, replaces: replaces) {
                id, isGroup in (isGroup ? groups : users).contains { $0.contains(UInt64(id)) }
            }
        }
        return response
    }

    private static func enterShare(as owner: (user: UInt32, group: UInt32)? = nil) throws {
        try check("chroot", ServedFolder.seenAt) { chroot(ServedFolder.seenAt) }
        try check("chdir", "/") { chdir("/") }
        if let owner { try check("setfsuid") { covey_create_files_as(owner.user, owner.group) } }
    }

    /// The outermost mount points inside the one that was mounted last at a place. Source: proc_pid_mountinfo(5).
    static func mounts(in table: String, below place: String) -> [String] {
        let rows: [[Substring]] = table.split(separator: "\n").map { $0.split(separator: " ") }.filter { $0.count > 4 }
        let stacked: [[Substring]] = rows.filter { $0[4] == place }
        guard let top = stacked.last(where: { row in !stacked.contains { $0[1] == row[0] } }) else { return [] }
        let escapes: KeyValuePairs<String, String> = ["\\040": " ", "\\011": "\t", "\\012": "\n", "\\134": "\\"]
        return rows.filter { $0[1] == top[0] }.compactMap { row in
            escapes.reduce(String(row[4])) { $0.replacing($1.key, with: $1.value) }.subpath(below: place)
        }
        .sorted()
    }

    /// The ids of a user namespace. Source: user_namespaces(7).
    private static func ids(in map: String) throws -> [ClosedRange<UInt64>] {
        try readText(map).split(separator: "\n").compactMap { line in
            let numbers: [UInt64] = line.split(separator: " ").compactMap { UInt64($0) }
            return numbers.count == 3 && numbers[2] > 0 ? numbers[0]...(numbers[0] + numbers[2] - 1) : nil
        }
    }
}
