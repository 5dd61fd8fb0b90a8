internal import ArgumentParser
internal import CoreFoundation
internal import CoveyModel
internal import Glibc

extension SharedFolder: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}

/// A folder of the host as the caller's shell names it.
struct SharePlace {
    /// The folder with an absolute path. Links and `..` in it are the kernel's to follow, at each start of the machine.
    let folder: SharedFolder

    /// Errors: ``ErrorCode/notFound``, ``ErrorCode/invalid``, ``ErrorCode/denied`` for what is no folder to the caller.
    init(named wanted: SharedFolder) throws {
        // Docker's `:cached` or `:ro,z` would be read as the guest's path.
        if !wanted.path.hasPrefix("/"), wanted.hostPath.split(separator: ":").dropFirst().last?.first == "/" {
            let mode = wanted.path.split(separator: ",").contains("ro") ? ":ro" : ""
            throw CoveyError(
                .invalid, "a share takes the option ro, rw or nolock, not \(wanted.path)",
                remedy: "write --share \(wanted.hostPath)\(mode)")
        }
        var folder = wanted
        if !folder.hostPath.hasPrefix("/") {
            guard let here = getcwd(nil, 0) else {
                throw CoveyError(.failure, "the working directory no longer exists", remedy: "use an absolute path")
            }
            defer { free(here) }
            let relative = wanted.hostPath.split(separator: "/").filter { $0 != "." }.joined(separator: "/")
            let base = String(cString: here)
            folder.hostPath = relative.isEmpty ? base : base == "/" ? "/\(relative)" : "\(base)/\(relative)"
        }
        var facts = stat()
        guard stat(folder.hostPath, &facts) == 0 else { throw SharePlace.problem(folder, errno) }
        let kind = facts.st_mode & S_IFMT
        guard kind == S_IFDIR || kind == S_IFREG else { throw SharePlace.problem(folder, ENOTDIR) }
        guard access(folder.hostPath, kind == S_IFDIR ? R_OK | X_OK : R_OK) == 0 else {
            throw SharePlace.problem(folder, errno)
        }
        self.folder = folder
    }

    private static func problem(_ folder: SharedFolder, _ number: Int32) -> CoveyError {
        let path = folder.hostPath
        let reference = ResourceReference("folder", path)
        return switch number {
        case ENOENT:
            CoveyError(
                .notFound, "the directory \(path) does not exist",
                remedy: "create it, or mount a named volume with --volume NAME:\(folder.path)",
                resource: reference)
        case ENOTDIR:
            CoveyError(
                .invalid, "\(path) is not a directory or a regular file",
                remedy: "sockets and devices cannot be shared",
                resource: reference)
        case EACCES:
            CoveyError(
                .denied, "permission denied for directory \(path)", remedy: "share a directory that you can read",
                resource: reference)
        case _:
            CoveyError(.failure, "the directory \(path) cannot be shared: \(String(cString: strerror(number)))")
        }
    }
}
