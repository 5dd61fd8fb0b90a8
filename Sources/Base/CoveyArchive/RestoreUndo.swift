package import CoveyModel
internal import CoveySystem
internal import Glibc

/// Takes back what a ``FolderRestore`` has unpacked. All calls block.
package enum RestoreUndo {
    /// What is at a path, with all that ``run(to:aside:)`` needs.
    package static func examine(_ path: String) throws -> DirectoryState {
        var state: DirectoryState = try FolderRestore(to: path).examine()
        var facts: stat = stat()
        if state.content == .missing {
            var parent: String = parentFolder(state.path)
            while !fileExists(parent), parent != "/" { parent = parentFolder(parent) }
            state.ancestor = parent
        } else if state.content == .empty, lstat(state.path, &facts) == 0 {
            state.vacancy = DirectoryState.Vacancy(
                user: facts.st_uid, group: facts.st_gid, mode: facts.st_mode & 0o7777,
                hasLostAndFound: fileExists("\(state.path)/lost+found"))
        }
        return state
    }

    /// - Parameters:
    ///   - before: What was at the place before it was unpacked.
    ///   - aside: Where that is now; nil if it was not renamed.
    package static func run(to before: DirectoryState, aside: String?) throws {
        let path: String = before.path
        guard try FolderRestore(to: path).examine().path == path else {
            throw CoveyError(.conflict, "\(path) now leads elsewhere", remedy: "remove the restored files yourself")
        }
        if let aside {
            try removeTree(path)
            guard rename(aside, path) == 0 else { throw problem("renaming", Array(aside.utf8)) }
        } else if let vacancy = before.vacancy {
            try empty(path, to: vacancy)
        } else if let ancestor = before.ancestor {
            try removeTree(path)
            var parent: String = parentFolder(path)
            // A parent that has got other files stays.
            while parent != ancestor, rmdir(parent) == 0 { parent = parentFolder(parent) }
        }
    }

    private static func empty(_ path: String, to vacancy: DirectoryState.Vacancy) throws {
        let own: [UInt8] = Array(path.utf8)
        let folder: Int32 = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        guard folder >= 0 else { throw problem("reading", own) }
        defer { close(folder) }
        // A name need not be UTF-8, so each entry gets one that is.
        let doomed: String = ".covey-undo"
        try removeTree("\(path)/\(doomed)")
        for name in try names(in: folder, own) where !vacancy.hasLostAndFound || name != Array("lost+found".utf8) {
            let moved: Int32 = withPath(name) { renameat(folder, $0, folder, doomed) }
            guard moved == 0 else { throw problem("removing files from", own) }
            try removeTree("\(path)/\(doomed)")
        }
        // An owner that this process has no id for cannot be set.
        guard fchown(folder, vacancy.user, vacancy.group) == 0 || [EPERM, EINVAL].contains(errno),
            fchmod(folder, vacancy.mode) == 0 || errno == EPERM
        else { throw problem("changing the owner of", own) }
    }
}
