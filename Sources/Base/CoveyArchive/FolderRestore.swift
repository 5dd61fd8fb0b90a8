internal import CCovey
package import CoveyModel
internal import CoveySystem
internal import Glibc

/// Makes a directory or a file of the archive of a ``FolderSnapshot``, which is not trusted. It overwrites nothing, and
/// what it makes appears at once. All calls block.
package struct FolderRestore {
    /// The owner that a guest sees for a user of the host that it has no id for.
    private static let nobody: UInt32 = 65_534
    private static let staging: String = ".covey-restore"

    private let target: String

    package init(to path: String) { target = Self.resolved(path) }

    /// What is at its place.
    package func examine() throws -> DirectoryState {
        var facts: stat = stat()
        guard lstat(target, &facts) == 0 else {
            guard errno == ENOENT else { throw problem("reading", Array(target.utf8)) }
            var parent: String = parentFolder(target)
            while !fileExists(parent), parent != "/" { parent = parentFolder(parent) }
            return DirectoryState(.missing, at: target, isWritable: Self.mayWrite(parent), isMovable: false)
        }
        let isMovable: Bool = canStageBeside
        guard facts.st_mode & S_IFMT == S_IFDIR else {
            return DirectoryState(.file, at: target, isWritable: isMovable, isMovable: isMovable)
        }
        let isEmpty: Bool = try Set(children(of: target)).isSubset(
            of: [Self.staging, "lost+found"].map { Array($0.utf8) })
        return DirectoryState(
            isEmpty ? .empty : .occupied, at: target, isWritable: isMovable || Self.mayWrite(target),
            isMovable: isMovable)
    }

    /// Unpacks an archive, without devices and without what lets a file run with more rights than its caller's.
    ///
    /// - Parameters:
    ///   - replaces: Whether what is there is renamed, instead of being an error.
    ///   - exists: Whether this process has an id for a user, or for a group.
    package func unpack(
        from archive: Int32, isFile: Bool, replaces: Bool, exists: @escaping (_ id: UInt32, _ isGroup: Bool) -> Bool
    ) throws -> UnpackedDirectory {
        let state: DirectoryState = try examine()
        let isFree: Bool = state.isFree(forFile: isFile)
        guard isFree || replaces else { throw CoveyError(.conflict, "\(target) exists, and is not empty") }
        try Self.makeParents(of: target)
        let isInside: Bool =
            try isFree && state.content == .empty && (!state.isMovable || !children(of: target).isEmpty)
        let name: Substring = target.split(separator: "/").last?.prefix(100) ?? ""
        let stage: String = isInside ? "\(target)/\(Self.staging)" : "\(parentFolder(target))/.\(name)\(Self.staging)"
        try removeTree(stage)
        guard mkdir(stage, 0o700) == 0 else { throw problem("creating", Array(stage.utf8)) }
        do {
            let differences: [String] = try Self.pinning(stage) { (pinned: String) throws -> [String] in
                let filled: (root: TarEntry?, notes: [String]) =
                    try fill(pinned, from: archive, isFile: isFile, exists)
                guard let root = filled.root else { return filled.notes }
                return try filled.notes
                    + (isInside ? Self.pinning(target) { try dress($0, like: root) } : dress(pinned, like: root))
            }
            let aside: String? = isFree ? nil : try moveAside(target)
            try place(stage, isFile: isFile, isInside: isInside)
            try syncFolder(isInside ? target : parentFolder(target))
            return UnpackedDirectory(aside: aside, differences: differences)
        } catch {
            try removeTree(stage)
            throw error
        }
    }

    /// Returns the entry of the directory itself, and what did not come back.
    private func fill(_ stage: String, from archive: Int32, isFile: Bool, _ exists: @escaping (UInt32, Bool) -> Bool)
        throws -> (root: TarEntry?, notes: [String])
    {
        var root: TarEntry?
        var losses: FolderLosses = FolderLosses()
        var notes: [String] = []
        let unpacker: Unpacker = Unpacker(Unpacker.Options(isExact: true, isPlainArchive: true), from: archive)
        unpacker.syncs = true
        unpacker.onNote = { notes.append($0.replacing("\(stage)/", with: "")) }
        unpacker.onEntry = { entry, parts in
            guard !isFile || entry.kind == .file && parts.count == 1 else {
                throw CoveyError(.corrupt, "the archive of a file has something else")
            }
            guard losses.admit(&entry, parts) else { return false }
            entry.user = try Self.owner(entry.user, exists: exists(entry.user, false))
            entry.group = try Self.owner(entry.group, exists: exists(entry.group, true))
            if parts.isEmpty { root = entry }
            return true
        }
        try unpacker.unpack(to: stage)
        return (root, losses.notes + notes)
    }

    /// The highest id leaves a file to whoever has created it.
    private static func owner(_ id: UInt32, exists: Bool) throws -> UInt32 {
        guard !exists else { return id }
        guard id == nobody else {
            throw CoveyError(
                .denied, "its files belong to ID \(id), for which you have no subordinate ID",
                remedy: "give your user a range in /etc/subuid and /etc/subgid, or restore as root")
        }
        return .max
    }

    /// Returns what did not come back.
    private func dress(_ folder: String, like entry: TarEntry) throws -> [String] {
        guard chown(folder, entry.user, entry.group) == 0, chmod(folder, entry.mode) == 0 else {
            // It belongs to another user of the host, as the original did.
            if errno == EPERM, [Self.nobody, .max].contains(entry.user) { return [] }
            throw problem("changing the owner of", Array(target.utf8))
        }
        let time: timespec = timespec(tv_sec: Int(clamping: entry.seconds), tv_nsec: Int(clamping: entry.nanoseconds))
        guard utimensat(AT_FDCWD, folder, [time, time], 0) == 0 else {
            throw problem("setting the time of", Array(target.utf8))
        }
        for attribute in entry.attributes
        where withPath(attribute.name, { setxattr(folder, $0, attribute.value, attribute.value.count, 0) }) != 0 {
            return ["the extended attributes of the directory itself were skipped"]
        }
        return []
    }

    private func place(_ stage: String, isFile: Bool, isInside: Bool) throws {
        let own: [UInt8] = Array(target.utf8)
        guard isFile || isInside else {
            // It replaces only an empty directory.
            guard rename(stage, target) == 0 else { throw problem("creating", own) }
            return
        }
        let names: [[UInt8]] = try children(of: stage)
        guard !isFile || names.count == 1 else { throw CoveyError(.corrupt, "the archive of \(target) is no file") }
        for name in names {
            let new: [UInt8] = isFile ? own : own + [47] + name
            let moved: Int32 = withPath(Array(stage.utf8) + [47] + name) { old in
                withPath(new) { covey_rename_new(old, $0) }
            }
            guard moved == 0 || name == Array("lost+found".utf8) else { throw problem("creating", new) }
        }
        try removeTree(stage)
    }

    /// Whether a sibling can be renamed to it, which rules out a mount point.
    private var canStageBeside: Bool {
        var own: stat = stat()
        var parent: stat = stat()
        return lstat(target, &own) == 0 && stat(parentFolder(target), &parent) == 0 && own.st_dev == parent.st_dev
            && target != "/" && Self.mayWrite(parentFolder(target))
    }

    private func children(of folder: String) throws -> [[UInt8]] {
        let opened: Int32 = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard opened >= 0 else { throw problem("reading", Array(folder.utf8)) }
        defer { close(opened) }
        return try names(in: opened, Array(folder.utf8))
    }

    /// Without the symbolic links in the part of it that exists.
    private static func resolved(_ path: String) -> String {
        guard let real = realpath(path, nil) else {
            guard let name = path.split(separator: "/").last else { return path }
            let parent: String = resolved(parentFolder(path))
            return "\(parent == "/" ? "" : parent)/\(name)"
        }
        defer { free(real) }
        return String(cString: real)
    }

    /// A path that keeps leading to a directory, whatever another user does to its name, while `body` runs.
    private static func pinning<T>(_ folder: String, _ body: (String) throws -> T) throws -> T {
        let opened: Int32 = open(folder, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        guard opened >= 0 else { throw problem("writing to", Array(folder.utf8)) }
        defer { close(opened) }
        let pinned: String = "/proc/self/fd/\(opened)"
        do { return try body(pinned) } catch var error as CoveyError {
            error.message = error.message.replacing(pinned, with: folder)
            throw error
        }
    }

    private static func mayWrite(_ folder: String) -> Bool { faccessat(AT_FDCWD, folder, W_OK | X_OK, AT_EACCESS) == 0 }

    private static func makeParents(of path: String) throws {
        let parent: String = parentFolder(path)
        guard !fileExists(parent), parent != path else { return }
        try makeParents(of: parent)
        guard mkdir(parent, 0o755) == 0 || errno == EEXIST else { throw problem("creating", Array(parent.utf8)) }
    }
}
