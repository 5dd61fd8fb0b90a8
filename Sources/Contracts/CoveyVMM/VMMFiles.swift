internal import CoveyModel
package import CoveySystem
internal import Glibc

/// Opens the files and sockets that a driver passes to its VMM. All calls block.
package enum VMMFiles {
    /// `what` names the file in an error.
    package static func open(_ path: String, _ what: String, _ flags: OpenFlags) throws -> FileDescriptor {
        do throws(SystemError) { return try openFile(path, flags) } catch {
            throw error.coveyError.with(context: "the \(what) cannot be opened")
        }
    }

    /// Opens a file that the VMM reopens as its own user. Errors: ``ErrorCode/denied`` if it could not.
    package static func readable(_ path: String, _ what: String, by user: UInt32) throws -> FileDescriptor {
        let file = try open(path, what, .readOnly)
        let facts = try FileFacts(descriptor: file.raw)
        guard facts.mode & (facts.user == user ? S_IRUSR : facts.group == user ? S_IRGRP : S_IROTH) != 0 else {
            throw CoveyError(
                .denied, "the \(what) \(path) cannot be read by the VM's user \(user)", remedy: "chmod 0644 \(path)")
        }
        return file
    }

    /// Creates a listening socket. Errors: ``ErrorCode/conflict`` if the path exists.
    package static func listen(_ path: String, _ undo: UndoList) throws -> FileDescriptor {
        do throws(SystemError) {
            let socket = try listenUnix(path, backlog: 8)
            undo.add { try removeFile(path) }
            return socket
        } catch {
            if error.isErrno(EADDRINUSE) {
                throw CoveyError(
                    .conflict, "\(path) exists: this run was already started", remedy: "destroy that run first")
            }
            if error.isErrno(ENAMETOOLONG) {
                throw CoveyError(
                    .invalid, "the socket path \(path) is longer than \(longestSocketPath) bytes",
                    remedy: "give the daemon a shorter --root")
            }
            throw error.coveyError.with(context: "cannot create a socket for the VM")
        }
    }
}
