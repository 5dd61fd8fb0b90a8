internal import Glibc

/// What a power cut leaves of a file that has just been written.
package enum FileDurability: Sendable {
    /// The new content. It takes two flushes.
    case durable
    /// The old content or the new. It takes one flush.
    case whole
    /// Anything. For files that mean nothing after a reboot.
    case volatile
}

/// Replaces a file by a rename, so that no process sees a part of it.
package func writeFileAtomically(
    _ path: String, _ bytes: [UInt8], mode: UInt32 = 0o600, _ durability: FileDurability = .durable
) throws(SystemError) {
    let folder = parentFolder(path)
    let temporary = "\(path).\(getpid()).\(UInt32.random(in: .min ... .max)).new"
    do throws(SystemError) {
        let file = try openFile(temporary, [.writeOnly, .create, .exclusive], mode: mode)
        try check("fchmod", temporary) { fchmod(file.raw, mode) }
        try writeAll(file.raw, bytes)
        if durability != .volatile { try check("fsync", temporary) { fsync(file.raw) } }
        try file.close()
        try check("rename", path) { rename(temporary, path) }
    } catch {
        _ = unlink(temporary)
        throw error
    }
    if durability == .durable { try syncFolder(folder) }
}

/// Makes a folder's entries durable.
package func syncFolder(_ path: String) throws(SystemError) {
    let folder = try openFile(path, [.readOnly, .directory])
    try check("fsync", path) { fsync(folder.raw) }
}

/// A file's bytes. Errors: `EFBIG` where it is longer than `limit`.
package func readFile(_ path: String, limit: Int = 64 << 20) throws(SystemError) -> [UInt8] {
    let file = try openFile(path, .readOnly)
    var bytes: [UInt8] = []
    while let part = try readSome(file.raw), !part.isEmpty {
        bytes += part
        if bytes.count > limit { throw SystemError("read", path, errno: EFBIG) }
    }
    return bytes
}

/// A small text file's content, for `/proc` and `/sys`.
package func readText(_ path: String) throws(SystemError) -> String {
    String(decoding: try readFile(path, limit: 1 << 20), as: UTF8.self)
}

/// Makes a folder and its parents; one that exists is left as it is.
package func makeFolder(_ path: String, mode: UInt32 = 0o700) throws(SystemError) {
    if mkdir(path, mode) == 0 || errno == EEXIST { return }
    guard errno == ENOENT, parentFolder(path) != path else { throw SystemError("mkdir", path) }
    try makeFolder(parentFolder(path), mode: mode)
    if mkdir(path, mode) != 0 && errno != EEXIST { throw SystemError("mkdir", path) }
}

/// Removes a file; one that is not there is no error.
package func removeFile(_ path: String) throws(SystemError) {
    if unlink(path) != 0 && errno != ENOENT { throw SystemError("unlink", path) }
}

/// Removes a folder with all in it, without following links and whatever bytes its names are; one that is not there is
/// no error.
package func removeTree(_ path: String) throws(SystemError) {
    let folder = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
    if folder < 0 {
        switch errno {
        case ENOENT: return
        case ENOTDIR, ELOOP: return try removeFile(path)
        case _: throw SystemError("open", path)
        }
    }
    try removeEntries(of: folder, path)
    if rmdir(path) != 0 && errno != ENOENT { throw SystemError("rmdir", path) }
}

/// Empties a folder. Its descriptor is closed.
///
/// - Parameter path: Where it is, for errors.
private func removeEntries(of folder: Int32, _ path: String) throws(SystemError) {
    guard let stream = fdopendir(folder) else {
        let error = SystemError("fdopendir", path)
        close(folder)
        throw error
    }
    defer { closedir(stream) }
    for name in entries(stream) {
        if unlinkat(folder, name, 0) == 0 || errno == ENOENT { continue }
        // Linux says EISDIR for a folder; others may say EPERM, as some file systems of Linux do.
        guard errno == EISDIR || errno == EPERM else { throw SystemError("unlink", path) }
        let inner = openat(folder, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        if inner < 0 {
            if errno == ENOENT { continue }
            throw SystemError("unlink", path)
        }
        try removeEntries(of: inner, path)
        if unlinkat(folder, name, AT_REMOVEDIR) != 0 && errno != ENOENT { throw SystemError("rmdir", path) }
    }
}

/// The names in a folder, sorted, without `.` and `..`; bytes that are no UTF-8 are replaced.
package func listFolder(_ path: String) throws(SystemError) -> [String] {
    guard let stream = opendir(path) else { throw SystemError("opendir", path) }
    defer { closedir(stream) }
    return entries(stream).map { String(decoding: $0.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self) }.sorted()
}

/// The names in a directory as the kernel has them, sorted by their bytes, without `.` and `..`.
package func listFolder(bytes path: [UInt8]) throws(SystemError) -> [[UInt8]] {
    guard let stream = opendir(path.map(CChar.init(bitPattern:)) + [0]) else {
        throw SystemError("opendir", String(decoding: path, as: UTF8.self))
    }
    defer { closedir(stream) }
    return entries(stream).map { $0.dropLast().map(UInt8.init(bitPattern:)) }.sorted {
        $0.lexicographicallyPrecedes($1)
    }
}

/// The names that a folder's stream has, each with its NUL, without `.` and `..`.
private func entries(_ stream: OpaquePointer) -> [[CChar]] {
    var names: [[CChar]] = []
    while let entry = readdir(stream) {
        let name = withUnsafeBytes(of: &entry.pointee.d_name) { bytes in
            bytes.prefix { $0 != 0 }.map { CChar(bitPattern: $0) } + [0]
        }
        if name != [46, 0] && name != [46, 46, 0] { names.append(name) }
    }
    return names
}

/// Sets when a path was last read and changed, without following a link.
package func setFileTimes(_ path: String, secondsSince1970 seconds: Int) throws(SystemError) {
    let times = [timespec(tv_sec: seconds, tv_nsec: 0), timespec(tv_sec: seconds, tv_nsec: 0)]
    try check("utimensat", path) { utimensat(AT_FDCWD, path, times, AT_SYMLINK_NOFOLLOW) }
}

/// Whether something is at the path, a dangling link too.
package func fileExists(_ path: String) -> Bool {
    var information = stat()
    return lstat(path, &information) == 0
}

/// The folder that holds a path: `/a/b` of `/a/b/c`, `.` of a bare name.
package func parentFolder(_ path: String) -> String {
    guard let slash = path.lastIndex(of: "/") else { return "." }
    return slash == path.startIndex ? "/" : String(path[..<slash])
}

extension String {
    /// What follows a directory in this path: empty, or a path with a leading slash. Nil if it is not within it.
    package func subpath(below directory: String) -> String? {
        if self == directory { return "" }
        let prefix = directory == "/" ? "" : directory
        return utf8.starts(with: "\(prefix)/".utf8) ? String(Substring(utf8.dropFirst(prefix.utf8.count))) : nil
    }
}

/// Renames a file or folder to `PATH.aside-N` with the first N that is free, so that nobody takes it for current.
/// Returns the new path; nil where nothing was there.
@discardableResult
package func moveAside(_ path: String) throws(SystemError) -> String? {
    for number in 1...999 {
        let aside = "\(path).aside-\(number)"
        if fileExists(aside) { continue }
        if rename(path, aside) == 0 { return aside }
        if errno == ENOENT { return nil }
        throw SystemError("rename", path)
    }
    throw SystemError("rename", path, errno: EEXIST)
}

/// Where a link points to.
package func linkTarget(_ path: String) throws(SystemError) -> String {
    var target = [CChar](repeating: 0, count: 4097)
    let length = try check("readlink", path) { readlink(path, &target, 4096) }
    return String(decoding: target.prefix(length).map { UInt8(bitPattern: $0) }, as: UTF8.self)
}
