internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Creates files and directories for a user.
struct FileWriter {
    let owner: Identity

    func makeDirectories(_ path: String) throws(SystemError) {
        guard !fileExists(path) else { return }
        try makeDirectories(parentFolder(path))
        guard mkdir(path, 0o755) == 0 else { if errno == EEXIST { return } else { throw SystemError("mkdir", path) } }
        // A shared directory may not allow another owner.
        _ = lchown(path, owner.user, owner.group)
        try Self.sync(path, parentFolder(path))
    }

    /// Creates a directory of root's with its parents, and writes the new ones to their disk.
    static func makeDurableFolder(_ path: String) throws(SystemError) {
        guard !fileExists(path) else { return }
        try makeDurableFolder(parentFolder(path))
        try makeFolder(path, mode: 0o755)
        try sync(parentFolder(path))
    }

    /// Writes files or directories to their disk.
    static func sync(_ paths: String...) throws(SystemError) {
        for path in paths {
            do throws(SystemError) {
                let file = try openFile(path, [.readOnly, .nonBlocking])
                try check("fsync", path) { fsync(file.raw) }
            } catch {
                // /proc and /sys have no disk, and some of their files cannot be read.
                guard [ENOENT, EINVAL, EROFS, EACCES].contains(error.errno) else { throw error }
            }
        }
    }

    /// Writes what `next` returns until that is empty. An existing file keeps its owner, mode and links.
    func write(_ given: String, attributes: [String: String], next: () throws -> [UInt8]) throws {
        func fill(_ file: Int32) throws {
            while case let bytes = try next(), !bytes.isEmpty { try writeAll(file, bytes) }
        }
        var facts = stat()
        let path = resolvedPath(given)
        let lock = try lock(path)
        defer { close(lock) }
        try makeDirectories(parentFolder(path))
        let created = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o644)
        if created >= 0 {
            defer { close(created) }
            _ = fchown(created, owner.user, owner.group)
            do { try fill(created) } catch {
                unlink(path)
                throw error
            }
        } else {
            guard errno == EEXIST, stat(path, &facts) == 0 else { throw SystemError("open", path) }
            guard facts.st_mode & S_IFMT == S_IFREG else { throw CoveyError(.invalid, "\(path) is not a regular file") }
            try replace(path, size: facts.st_size, fill)
        }
        for name in FileTree.attributeNames(path) where attributes[name] == nil {
            try check("removexattr", path) { removexattr(path, name) }
        }
        for (name, value) in attributes {
            try check("setxattr", path) { setxattr(path, name, value, value.utf8.count, 0) }
        }
        try Self.sync(path, parentFolder(path))
    }

    /// Waits for other writes to this path, and returns the descriptor that excludes further ones.
    ///
    /// The lock is a byte of /dev/null: the file may not exist yet, and the guest's own programs may hold its locks.
    private func lock(_ path: String) throws -> Int32 {
        let file = try openFile("/dev/null", .writeOnly)
        var range = flock()
        (range.l_type, range.l_start, range.l_len) = (Int16(F_WRLCK), Int(CRC32C.checksum(Array(path.utf8))), 1)
        for _ in 0..<6000 {
            if fcntl(file.raw, F_SETLK, &range) == 0 { return file.release() }
            guard errno == EAGAIN || errno == EACCES else { throw SystemError("lock", path) }
            // This blocks the only thread of a process that serves one request.
            usleep(20_000)
        }
        throw CoveyError(.conflict, "another write to \(path) has not ended in two minutes", remedy: "try again later")
    }

    /// The old content stays until the new has arrived and there is room for it.
    private func replace(_ path: String, size: Int, _ fill: (Int32) throws -> Void) throws {
        let (file, spool) = (try openFile(path, .writeOnly).release(), try makeSpool(beside: path))
        defer { _ = (close(file), close(spool)) }
        try fill(spool)
        signal(SIGTERM, SIG_IGN)
        let length = lseek(spool, 0, SEEK_CUR)
        var disk = statvfs()
        // /proc and /sys have no blocks, and would take a reservation for a write.
        let isStored = fstatvfs(file, &disk) == 0 && disk.f_blocks > 0
        if isStored, length > 0, case let code = posix_fallocate(file, 0, length), code == ENOSPC || code == EDQUOT {
            _ = ftruncate(file, size)
            throw SystemError("write", path, errno: code)
        }
        lseek(spool, 0, SEEK_SET)
        try copyBytes(from: spool, to: file)
        if isStored { try check("truncate", path) { ftruncate(file, length) } }
    }

    private func makeSpool(beside path: String) throws(SystemError) -> Int32 {
        for directory in [parentFolder(path), "/"] {
            if let file = try? openFile(directory, [.unnamed, .readWrite]).release() { return file }
        }
        return try openFile("/dev", [.unnamed, .readWrite]).release()
    }
}
