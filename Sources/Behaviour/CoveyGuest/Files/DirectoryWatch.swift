internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The changes in a directory or tree, from inotify.
final class DirectoryWatch {
    private static let changes: [(Int32, FileEvent.Change)] = [
        (IN_CREATE | IN_MOVED_TO, .create), (IN_MODIFY, .write), (IN_DELETE, .remove), (IN_MOVED_FROM, .rename),
        (IN_ATTRIB, .chmod),
    ]
    // FUSE with virtiofs, NFS, CIFS, SMB2 and 9P; source: linux/magic.h.
    private static let remoteTypes: [UInt64] = [0x6573_5546, 0x6969, 0xFF53_4D42, 0xFE53_4D42, 0x0102_1997]

    let descriptor: Int32
    private let root: String
    private let isRecursive: Bool
    private let tree: FileTree
    /// Each watched directory's path below the root, with a final slash.
    private var prefixes: [Int32: String] = [:]

    init(_ path: String, _ request: GuestFileRequest, tree: FileTree) throws {
        let directory = try openFile(path, [.readOnly, .directory])
        if Self.remoteTypes.contains(covey_file_system_type(directory.raw)), !request.allowsRemote {
            throw CoveyError(
                .invalid, "changes from outside are not reported for \(path)",
                remedy: "allow network file systems to watch it anyway")
        }
        (root, isRecursive, self.tree) = (path == "/" ? path : path + "/", request.depth > 1, tree)
        descriptor = inotify_init1(Int32(IN_NONBLOCK | IN_CLOEXEC))
        guard descriptor >= 0 else { throw Self.limit("watchers", "instances") }
        try add("") { _ in }
    }

    deinit { close(descriptor) }

    /// Writes the changes until the output is closed.
    func stream(to output: Int32) throws {
        try writeAll(output, GuestFileReply.ready.frame)
        var waits = [
            pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0), pollfd(fd: output, events: 0, revents: 0),
        ]
        while try check("poll", "", { poll(&waits, 2, -1) }) > 0, waits[1].revents == 0 {
            try writeAll(output, drain())
        }
    }

    /// The frames of the changes since the last call.
    func drain() throws -> [UInt8] {
        var frames: [UInt8] = []
        func report(_ change: FileEvent.Change, _ path: String) {
            let entry = change == .remove || change == .rename ? nil : try? tree.entry(root + path)
            frames += GuestFileReply.event(FileEvent(change, path, entry: entry)).frame
        }
        while frames.count < GuestFileRequest.mostBytes, let bytes = try readSome(descriptor) {
            for event in InotifyEvent.all(in: bytes) {
                let name = event.name
                if event.mask.contains(.overflow) { frames += GuestFileReply.truncated.frame }
                if event.mask.contains(.ignored), prefixes.removeValue(forKey: event.watch) == "" {
                    report(.remove, ".")
                }
                guard !name.isEmpty, let prefix = prefixes[event.watch],
                    let change = Self.changes.first(where: { event.mask.rawValue & UInt32($0.0) != 0 })?.1
                else { continue }
                report(change, prefix + name)
                guard isRecursive, event.mask.contains(.isDirectory) else { continue }
                // A new directory may have entries before its watch begins.
                if change == .create { try add(prefix + name + "/") { report(.create, $0) } }
                if change == .rename { remove(prefix + name + "/") }
            }
        }
        return frames
    }

    private func add(_ prefix: String, found: (String) -> Void) throws {
        let mask = Self.changes.reduce(IN_ONLYDIR | IN_EXCL_UNLINK) { $0 | $1.0 }
        let watch = inotify_add_watch(descriptor, root + prefix, UInt32(mask))
        guard watch >= 0 else {
            if errno == ENOSPC { throw Self.limit("watched directories", "watches") } else { return }
        }
        prefixes[watch] = prefix
        for name in isRecursive ? (try? listFolder(root + prefix)) ?? [] : [] {
            found(prefix + name)
            var facts = stat()
            if lstat(root + prefix + name, &facts) == 0, facts.st_mode & S_IFMT == S_IFDIR {
                try add(prefix + name + "/", found: found)
            }
        }
    }

    private func remove(_ prefix: String) {
        for (watch, path) in prefixes where path.utf8.starts(with: prefix.utf8) {
            inotify_rm_watch(descriptor, watch)
            prefixes[watch] = nil
        }
    }

    private static func limit(_ what: String, _ key: String) -> CoveyError {
        CoveyError(
            .exhausted, "there are too many \(what)", remedy: "end some, or raise the sysctl fs.inotify.max_user_\(key)"
        )
    }
}
