internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Describes files and directories.
struct FileTree {
    let accounts: Accounts

    static func attributeNames(_ path: String) -> [String] {
        guard listxattr(path, nil, 0) > 0 else { return [] }
        var list = [UInt8](repeating: 0, count: 64 << 10)
        let count = listxattr(path, &list, 64 << 10)
        return list.prefix(max(count, 0)).split(separator: 0).map { String(decoding: $0, as: UTF8.self) }.filter {
            $0.hasPrefix("user.")
        }
    }

    func entry(_ path: String) throws(SystemError) -> FileEntry {
        var (facts, target) = (stat(), stat())
        try check("stat", path) { lstat(path, &facts) }
        let isLink = facts.st_mode & S_IFMT == S_IFLNK
        if isLink, stat(path, &target) == 0 { facts = target }
        let type = facts.st_mode & S_IFMT
        var entry = FileEntry(path: path, kind: type == S_IFREG ? .file : type == S_IFDIR ? .directory : .other)
        (entry.size, entry.mode) = (Int64(facts.st_size), facts.st_mode & 0o7777)
        entry.owner = accounts.name(of: facts.st_uid, isGroup: false)
        entry.group = accounts.name(of: facts.st_gid, isGroup: true)
        entry.modifiedAt = Timestamp(
            milliseconds: Int64(facts.st_mtim.tv_sec &* 1000 &+ facts.st_mtim.tv_nsec / 1_000_000))
        if isLink { entry.linkTarget = resolvedPath(path) }
        var room = 4096
        for name in Self.attributeNames(path) where room > 0 {
            var value = [UInt8](repeating: 0, count: room)
            let count = getxattr(path, name, &value, room)
            guard count >= 0 else { continue }
            entry.attributes[name] = String(decoding: value.prefix(count), as: UTF8.self)
            room -= name.utf8.count + count
        }
        return entry
    }

    /// The entries of a directory. One that cannot be read, as when its name is not UTF-8, has only its path.
    func children(of path: String) throws(SystemError) -> some Sequence<FileEntry> {
        try listFolder(path).lazy.map { name in
            let child = path == "/" ? "/\(name)" : "\(path)/\(name)"
            return (try? entry(child)) ?? FileEntry(path: child, kind: .other)
        }
    }

    /// The frames of a listing.
    func list(_ path: String, depth: Int) throws -> [UInt8] {
        var (frames, count) = ([UInt8](), 0)
        func fits(_ directory: String, level: Int) throws -> Bool {
            for entry in try children(of: directory) {
                guard count < GuestFileRequest.mostItems, frames.count < GuestFileRequest.mostBytes,
                    level <= GuestFileRequest.deepest
                else { return false }
                frames += GuestFileReply.entry(entry).frame
                count += 1
                guard level < depth, entry.kind == .directory, entry.linkTarget == nil else { continue }
                do { if try !fits(entry.path, level: level + 1) { return false } } catch let error as SystemError
                    where error.isErrno(ENOENT)
                { continue }
            }
            return true
        }
        return try fits(path, level: 1) ? frames : frames + GuestFileReply.truncated.frame
    }
}
