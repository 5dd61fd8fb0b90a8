internal import CoveyArchive
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Serves one ``GuestFileRequest``. It has a process of its own, so a slow file system does not block the agent.
struct FileServer {
    static let argument = "covey-files"

    let input: Int32
    let output: Int32
    let accounts: Accounts

    static func main(defaultUser: String) -> Int32 {
        umask(0o022)
        do {
            try FileServer(input: STDIN_FILENO, output: STDOUT_FILENO, accounts: .ofThisRoot()).serve(
                defaultUser: defaultUser)
            return 0
        } catch {
            try? writeAll(STDERR_FILENO, CopyReport().failure(.wrapping(error)))
            return 1
        }
    }

    func serve(defaultUser: String) throws {
        let request = try GuestFileRequest(FieldReader(nextFrame()))
        let user = request.user.isEmpty ? defaultUser : request.user
        guard let owner = accounts.identity(user) else { throw CoveyError(.invalid, "there is no user \(user)") }
        do { try serve(request, at: owner.absolute(request.path), as: owner) } catch let error as SystemError {
            let code: ErrorCode =
                switch error.errno {
                case ENOENT: .notFound
                case ENOTDIR where request.operation == .stat || request.operation == .read: .notFound
                case EEXIST, ENOTEMPTY: .conflict
                case ENOSPC, EDQUOT: .exhausted
                case EIO: .failure
                default: .invalid
                }
            throw CoveyError(
                code, "\(error.subject.isEmpty ? request.path : error.subject): \(error.reason)",
                remedy: code == .exhausted ? "remove files, or grow the disk with covey vm set" : nil)
        }
    }

    private func serve(_ request: GuestFileRequest, at path: String, as owner: Identity) throws {
        let (tree, writer) = (FileTree(accounts: accounts), FileWriter(owner: owner))
        var result = path
        switch request.operation {
        case .stat: break
        case .list: return try writeAll(output, tree.list(path, depth: Int(request.depth)))
        case .read:
            // Opening a FIFO would block.
            guard try tree.entry(resolvedPath(path)).kind == .file else {
                throw CoveyError(.invalid, "\(path) is not a regular file")
            }
            let file = try openFile(path, [.readOnly, .nonBlocking])
            return try copyBytes(from: file.raw, to: output)
        case .write: try writer.write(path, attributes: request.attributes, next: nextFrame)
        case .makeDirectory:
            if fileExists(path) {
                throw SystemError("mkdir", path, errno: try tree.entry(path).kind == .directory ? EEXIST : ENOTDIR)
            }
            try writer.makeDirectories(path)
        case .move:
            _ = try tree.entry(path)
            result = owner.absolute(request.argument)
            try writer.makeDirectories(parentFolder(result))
            try check("rename", "\(path) to \(result)") { rename(path, result) }
            try FileWriter.sync(parentFolder(result), parentFolder(path))
        case .remove:
            guard path != "/" else { throw CoveyError(.invalid, "the root directory cannot be removed") }
            try removeTree(path)
            return try FileWriter.sync(parentFolder(path))
        case .watch: return try DirectoryWatch(path, request, tree: tree).stream(to: output)
        case .createWatcher: return try FileWatcher(id: request.argument).run(DirectoryWatch(path, request, tree: tree))
        case .readWatcher: return try FileWatcher(id: request.argument).read(to: output)
        case .deleteWatcher: return try FileWatcher(id: request.argument).delete()
        }
        try writeAll(output, GuestFileReply.entry(tree.entry(result)).frame)
    }

    private func nextFrame() throws -> [UInt8] { try take(FileFrame.length(take(4))) }

    private func take(_ count: Int) throws -> [UInt8] {
        var bytes: [UInt8] = []
        while bytes.count < count {
            guard let more = try readSome(input, limit: count - bytes.count), !more.isEmpty else {
                throw CoveyError(.cancelled, "the upload was interrupted")
            }
            if bytes.isEmpty { bytes = more } else { bytes += more }
        }
        return bytes
    }
}

/// Copies until the source ends, or would block.
func copyBytes(from source: Int32, to target: Int32) throws(SystemError) {
    while let bytes = try readSome(source), !bytes.isEmpty { try writeAll(target, bytes) }
}
