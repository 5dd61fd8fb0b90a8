internal import CoveySystem
internal import Glibc

/// Keeps an empty stand-in in memory for each watched file and directory, and does to it what happens to the original.
/// So the kernel raises real events for it, and the original is only read. It belongs to one thread.
///
/// A stand-in of a directory has an entry for each of the original's. To save memory, the files that were there at first
/// are links to one inode.
final class WatchMirror {
    private struct StandIn {
        var location: String
        /// Where the original was when it was last watched.
        var original: String
        let inode: ino_t
        let isDirectory: Bool
    }

    /// A directory that is watched this soon after it has appeared reports its entries as new too.
    private static let freshness = Duration.seconds(2)

    /// The inotify instance that watches the originals, which reports the guest's own changes.
    let events: Int32
    private let root: String
    /// By the original's watch descriptor in ``events``.
    private var standIns: [Int32: StandIn] = [:]
    private var watches: [String: Int32] = [:]
    private var appeared: [String: ContinuousClock.Instant] = [:]

    private var blank: String { "\(root)/blank" }
    /// Where no watch sees an entry.
    private var outside: String { "\(root)/outside" }

    init(in directory: String) throws(SystemError) {
        root = directory
        try makeFolder(root)
        events = try check("inotify_init") { inotify_init1(O_NONBLOCK | O_CLOEXEC) }
        try check("mknod", blank) { mknod(blank, S_IFREG | 0o600, 0) }
    }

    deinit { close(events) }

    /// Calls `add` with the stand-in of a path, and returns its result.
    func watch(_ path: String, by add: (String) throws(SystemError) -> Int32) throws(SystemError) -> Int32 {
        let mask = InotifyMask.changes.union(.dontFollow).rawValue
        let watch = try check("inotify_add_watch", path) { inotify_add_watch(events, path, mask) }
        if let old = watches[path], old != watch { reconcile(path) }
        watches[path] = watch
        if let known = standIns[watch] {
            if known.original != path, watches[known.original] == watch { watches[known.original] = nil }
            standIns[watch]?.original = path
            return try add(known.location)
        }
        var facts = stat()
        try check("lstat", path) { lstat(path, &facts) }
        let standIn = StandIn(
            location: "\(root)/\(watch)", original: path, inode: facts.st_ino, isDirectory: facts.isDirectory)
        standIns[watch] = standIn
        guard standIn.isDirectory else {
            try check("mknod", path) { mknod(standIn.location, S_IFREG | 0o600, 0) }
            return try add(standIn.location)
        }
        try makeFolder(standIn.location)
        let entries = Self.entries(of: path)
        guard let since = appeared.removeValue(forKey: path), since + Self.freshness > .now else {
            for (name, isDirectory) in entries {
                let entry = "\(standIn.location)/\(name)"
                _ = isDirectory ? mkdir(entry, 0o700) : link(blank, entry)
            }
            return try add(standIn.location)
        }
        defer { for (name, _) in entries { reconcile("\(path)/\(name)") } }
        return try add(standIn.location)
    }

    // MARK: Changes from outside

    /// Brings the stand-ins up to date with a path that has changed in some way.
    func reconcile(_ path: String) {
        var facts = stat()
        let exists = lstat(path, &facts) == 0
        var isReplaced = false
        if let own = standIn(at: path) {
            isReplaced = !exists || own.inode != facts.st_ino
            if isReplaced { forget(path) } else if !own.isDirectory { write(own.location) }
        }
        guard let parent = standIn(at: parentFolder(path)), let name = path[...].parts(47).last else { return }
        let entry = "\(parent.location)/\(name)"
        var known = stat()
        var isKnown = lstat(entry, &known) == 0
        if isKnown, !exists || known.isDirectory != facts.isDirectory || known.isDirectory && isReplaced {
            _ = remove(entry)
            isKnown = false
        }
        guard exists else { return }
        if !isKnown { create(entry, isDirectory: facts.isDirectory) }
        guard facts.isDirectory else { return write(entry) }
        guard !isKnown else { return }
        if appeared.count >= 1024 { appeared = appeared.filter { $0.value + Self.freshness > .now } }
        appeared[path] = .now
    }

    private func standIn(at path: String) -> StandIn? { watches[path].flatMap { standIns[$0] } }

    /// Deletes the stand-ins at and below a path, the innermost first.
    private func forget(_ path: String) {
        guard let watch = watches.removeValue(forKey: path), let standIn = standIns[watch] else { return }
        for (name, _) in Self.entries(of: standIn.location) { forget("\(path)/\(name)") }
        delete(watch)
        _ = inotify_rm_watch(events, watch)
    }

    // MARK: The guest's own changes

    func replayEvents() {
        var rest = InotifyEvent.all(in: (try? readSome(events)) ?? [])[...]
        while let event = rest.popFirst() {
            if event.mask.contains(.overflow) { reconcileAll() }
            guard let place = location(of: event) else { continue }
            if event.mask.contains(.movedFrom), let next = rest.first, next.cookie == event.cookie,
                let target = location(of: next)
            {
                rest.removeFirst()
                move(place, to: target, isDirectory: event.mask.contains(.isDirectory))
            } else {
                replay(event, at: place)
            }
        }
    }

    private func location(of event: InotifyEvent) -> String? {
        standIns[event.watch].map { event.name.isEmpty ? $0.location : "\($0.location)/\(event.name)" }
    }

    private func replay(_ event: InotifyEvent, at place: String) {
        let isDirectory = event.mask.contains(.isDirectory)
        if event.mask.contains(.created) { create(place, isDirectory: isDirectory) }
        if event.mask.contains(.modified) { touch(place) }
        if event.mask.contains(.attributes) { _ = chmod(place, 0o700) }
        if event.mask.contains(.closedAfterWriting) { _ = try? openFile(place, .writeOnly) }
        if event.mask.contains(.deleted) { _ = remove(place) }
        if event.mask.contains(.movedFrom), rename(place, outside) == 0 { _ = remove(outside) }
        if event.mask.contains(.movedTo) { moveIn(place, isDirectory: isDirectory) }
        if event.mask.contains(.movedItself) {
            let name = "\(root)/\(event.watch)"
            let other = place == name ? "\(name).moved" : name
            if rename(place, other) == 0 { standIns[event.watch]?.location = other }
        }
        if event.mask.contains(.ignored) { delete(event.watch) }
    }

    private func reconcileAll() {
        for (path, watch) in watches.sorted(by: { $0.key < $1.key }) {
            guard let standIn = standIns[watch] else { continue }
            reconcile(path)
            let names = (Self.entries(of: path) + Self.entries(of: standIn.location)).map(\.name)
            for name in Set(names).sorted() { reconcile("\(path)/\(name)") }
        }
    }

    // MARK: Operations that raise events

    private func create(_ entry: String, isDirectory: Bool) {
        _ = isDirectory ? mkdir(entry, 0o700) : mknod(entry, S_IFREG | 0o600, 0)
    }

    /// A rename does nothing if the source is missing, or both names are links to one inode.
    private func move(_ entry: String, to target: String, isDirectory: Bool) {
        if rename(entry, target) == 0, !fileExists(entry) { return }
        _ = remove(entry)
        moveIn(target, isDirectory: isDirectory)
    }

    private func moveIn(_ entry: String, isDirectory: Bool) {
        create(outside, isDirectory: isDirectory)
        if rename(outside, entry) != 0 { _ = remove(outside) }
    }

    private func delete(_ watch: Int32) {
        guard let standIn = standIns.removeValue(forKey: watch) else { return }
        if watches[standIn.original] == watch { watches[standIn.original] = nil }
        try? removeTree(standIn.location)
    }

    /// Setting the modification time alone raises `IN_MODIFY`. The constants are UTIME_OMIT and UTIME_NOW.
    private func touch(_ entry: String) {
        let times = [timespec(tv_sec: 0, tv_nsec: (1 << 30) - 2), timespec(tv_sec: 0, tv_nsec: (1 << 30) - 1)]
        _ = utimensat(AT_FDCWD, entry, times, 0)
    }

    private func write(_ entry: String) {
        touch(entry)
        _ = try? openFile(entry, .writeOnly)
    }

    private static func entries(of path: String) -> [(name: String, isDirectory: Bool)] {
        guard let directory = opendir(path) else { return [] }
        defer { closedir(directory) }
        var found: [(name: String, isDirectory: Bool)] = []
        while let entry = readdir(directory) {
            let offset = MemoryLayout<dirent>.offset(of: \.d_name) ?? 0
            let name = String(cString: (UnsafeRawPointer(entry) + offset).assumingMemoryBound(to: CChar.self))
            if name != ".", name != ".." { found.append((name, entry.pointee.d_type == DT_DIR)) }
        }
        return found
    }
}

extension stat {
    fileprivate var isDirectory: Bool { st_mode & S_IFMT == S_IFDIR }
}
