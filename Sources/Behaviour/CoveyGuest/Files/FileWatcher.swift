internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// A background process that holds a watch's events, and hands them to whoever connects to its socket.
///
/// It is part of the VM, so it outlasts a daemon restart, a suspend and a migration.
struct FileWatcher {
    /// `/dev` is writable in every image, and empty after a boot.
    private static let directory = "/dev/covey-watchers"
    private static let lifetime = Duration.seconds(3600)

    let id: String
    private var socket: String { "\(Self.directory)/\(id)" }

    /// Ends this process, and runs in the background until the socket is removed or has not been used for an hour.
    func run(_ watch: DirectoryWatch) throws {
        try makeFolder(Self.directory)
        let listener = try listenUnix(socket)
        defer { unlink(socket) }
        try check("daemon") { daemon(0, 0) }
        var (held, isFull, end) = ([UInt8](), false, ContinuousClock.now + Self.lifetime)
        var waits = [watch.descriptor, listener.raw].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        while ContinuousClock.now < end, fileExists(socket) {
            try check("poll") { poll(&waits, 2, 60000) }
            // Accepting comes first, so a reader gets every change that was made before it connected.
            let reader = try acceptUnix(listener.raw)
            let frames = (try? watch.drain()) ?? GuestFileReply.truncated.frame
            isFull = isFull || held.count + frames.count > GuestFileRequest.mostBytes
            if !isFull { held += frames }
            guard let reader else { continue }
            try setNonBlocking(reader.raw, false)
            try? writeAll(reader.raw, isFull ? GuestFileReply.truncated.frame : held)
            (held, isFull, end) = ([], false, .now + Self.lifetime)
        }
    }

    func read(to output: Int32) throws {
        guard let connection = try? connectUnix(socket) else { throw missing }
        try setNonBlocking(connection.raw, false)
        try copyBytes(from: connection.raw, to: output)
    }

    func delete() throws {
        let moved = socket + ".deleted"
        guard rename(socket, moved) == 0 else { throw missing }
        // This wakes the process.
        _ = try? connectUnix(moved)
        unlink(moved)
    }

    private var missing: CoveyError {
        CoveyError(.notFound, "there is no watcher \(id)", remedy: "a watcher ends when it is not read for an hour")
    }
}
