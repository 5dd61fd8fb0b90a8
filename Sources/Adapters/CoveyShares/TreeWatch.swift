internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Follows the changes to a directory tree or a file, and leaves out those of one guest. It belongs to one thread.
///
/// It uses fanotify, because inotify does not say who has made a change. Source: fanotify(7).
final class TreeWatch {
    /// The most changes that wait for a guest.
    static let mostPending = 200_000
    /// Directories are taken level by level, so that a deep tree of dependencies is what goes without.
    private static let mostDirectories = 50_000
    private static let appeared: UInt64 = 0x100 | 0x80
    private static let vanished: UInt64 = 0x200 | 0x40
    private static let overflow: UInt64 = 0x4000
    private static let onDirectory: UInt64 = 0x4000_0000

    private let group: FileDescriptor
    private let servers: Set<String>
    private var root = ""
    private var device: dev_t = 0
    /// The name of the one file that is watched in ``root``; nil for a tree.
    private var file: String?
    /// Paths below the root, by the keys in events.
    private var directories: [[UInt8]: String] = [:]
    private var keys: [String: [UInt8]] = [:]
    private var changes: Set<String> = []
    /// When the last batch began, in seconds since 1970.
    private var lastBatch = time(nil)

    /// - Parameter servers: The supervisor's names of that guest's virtiofsd processes, which also name their cgroups.
    init(except servers: Set<String>) throws {
        group = FileDescriptor(owning: try check("fanotify_init") { covey_watch_open() })
        self.servers = servers
    }

    /// Blocks until `end` is readable. The first batch is empty, and says that the watch has begun.
    func run(on path: String, until end: Int32, report: (Set<String>) -> Void) throws {
        let place = FileDescriptor(owning: try check("open", path) { covey_locate(path) })
        root = try linkTarget("/proc/self/fd/\(place.raw)")
        var facts = stat()
        try check("fstat", path) { fstat(place.raw, &facts) }
        try place.close()
        device = facts.st_dev
        if facts.st_mode & S_IFMT == S_IFDIR {
            try mark("")
            // The workload starts meanwhile.
            walk("", reportingSince: nil)
        } else {
            file = root.split(separator: "/").last.map(String.init)
            root = parentFolder(root)
            try mark("")
        }
        report([])
        var waits = [group.raw, end].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        while try check("poll", "", { poll(&waits, 2, -1) }) > 0, waits[1].revents == 0 {
            let began = time(nil)
            // A save is several events, which the kernel merges while they wait.
            usleep(20_000)
            for _ in 0..<64 {
                guard let bytes = try readSome(group.raw) else { break }
                read(bytes[...])
            }
            lastBatch = began
            if !changes.isEmpty { report(exchange(&changes, with: [])) }
        }
    }

    /// An event is 24 bytes of metadata, 4 of a record's header, the directory's key, and a name.
    private func read(_ bytes: ArraySlice<UInt8>) {
        var rest = bytes
        var guests: [Int32: Bool] = [:]
        while let length = rest.integer(at: 0, as: UInt32.self), length >= 24,
            let mask = rest.integer(at: 8, as: UInt64.self), let pid = rest.integer(at: 20, as: Int32.self)
        {
            let record = rest.prefix(Int(length)).dropFirst(28)
            rest = rest.dropFirst(Int(length))
            if mask & Self.overflow != 0 {
                changes.insert("")
                if file == nil { walk("", reportingSince: lastBatch - 1) }
            }
            guard let handle = record.integer(at: 8, as: UInt32.self),
                let directory = directories[Array(record.prefix(16 + Int(handle)))]
            else { continue }
            let name = String(decoding: record.dropFirst(16 + Int(handle)).prefix { $0 != 0 }, as: UTF8.self)
            let isGuest = guests[pid] ?? isServer(pid)
            guests[pid] = isGuest
            note(mask, name, in: directory, byGuest: isGuest)
        }
    }

    private func isServer(_ pid: Int32) -> Bool {
        let groups = ((try? readText("/proc/\(pid)/cgroup")) ?? "").split(separator: "\n")
        return groups.contains { $0.split(separator: "/").last.map { servers.contains(String($0)) } == true }
    }

    private func note(_ mask: UInt64, _ name: String, in directory: String, byGuest: Bool) {
        guard file == nil else {
            if name == file, !byGuest { changes.insert("") }
            return
        }
        let path = name == "." ? directory : "\(directory)/\(name)"
        if mask & Self.onDirectory != 0 {
            if mask & Self.vanished != 0, let key = keys.removeValue(forKey: path), directories[key] == path {
                directories[key] = nil
            }
            // It may have entries before its watch begins.
            if mask & Self.appeared != 0 { walk(path, reportingSince: byGuest ? nil : 0) }
        }
        guard !byGuest else { return }
        changes.insert(path)
        if mask & (Self.appeared | Self.vanished) != 0 { changes.insert(directory) }
    }

    /// Watches the directories of a tree that are on the root's file system, and that the user may list.
    private func walk(_ top: String, reportingSince since: Int?) {
        var queue = [top][...]
        while let directory = queue.popFirst() {
            guard keys[directory] != nil || keys.count < Self.mostDirectories, (try? mark(directory)) != nil else {
                continue
            }
            for name in (try? listFolder(root + directory)) ?? [] {
                let path = "\(directory)/\(name)"
                var facts = stat()
                guard lstat(root + path, &facts) == 0 else { continue }
                if let since, facts.st_ctim.tv_sec >= since, changes.count < Self.mostPending { changes.insert(path) }
                if facts.st_mode & S_IFMT == S_IFDIR, facts.st_dev == device { queue.append(path) }
            }
        }
    }

    private func mark(_ directory: String) throws {
        let path = root == "/" && !directory.isEmpty ? directory : root + directory
        let opened = try openFile(path, [.readOnly, .directory, .noFollow])
        // A guest can replace a parent by a link that leads out of the share.
        guard try linkTarget("/proc/self/fd/\(opened.raw)") == path else {
            throw SystemError("open", path, errno: ELOOP)
        }
        var key = [UInt8](repeating: 0, count: Int(COVEY_WATCH_KEY_BYTES))
        let length = try check("fanotify_mark", path) { covey_watch_directory(group.raw, opened.raw, &key) }
        key.removeLast(key.count - Int(length))
        if let moved = directories.updateValue(directory, forKey: key), keys[moved] == key { keys[moved] = nil }
        keys[directory] = key
    }
}
