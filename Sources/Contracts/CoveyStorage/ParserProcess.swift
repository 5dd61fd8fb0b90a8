internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The child process of an ``ArchiveReader``. Feeds its input while waiting for its output, and kills it at the end.
final class ParserProcess {
    /// The most bytes that ``take(_:)`` returns.
    static let capacity = 1 << 20
    /// The child may neither read nor write for this many polls: two minutes.
    private static let idlePolls = 1200
    private static let pollMilliseconds: Int32 = 100

    let pid: Int32
    private let process: ProcessDescriptor
    private let output: FileDescriptor
    private let feed: FileDescriptor
    private let cancellation: Cancellation
    /// Nil if the child reads a descriptor, or takes no more input.
    private var source: (() throws -> UnsafeRawBufferPointer?)?
    private var pending = UnsafeRawBufferPointer(start: nil, count: 0)
    // Owned by this object, which is never shared; only `start..<end` is read.
    private let buffer: UnsafeMutableRawBufferPointer
    private var start = 0
    private var end = 0

    init(_ arguments: [String], input: ArchiveReader.Input, cancellation: Cancellation) throws {
        var pipe = try makePipe()
        var sockets = try socketPair()
        let child = try ParserProcess.spawn(arguments, input, socket: sockets.takeSecond(), output: pipe.takeSecond())
        pid = child.pid
        process = child.takeDescriptor()
        output = pipe.takeFirst()
        feed = sockets.takeFirst()
        self.cancellation = cancellation
        buffer = .allocate(byteCount: ParserProcess.capacity, alignment: 16)
        if case .pieces(let next) = input { source = next }
    }

    deinit {
        // Fails only if the child has been reaped already.
        _ = try? process.kill()
        buffer.deallocate()
    }

    /// The child starts as root, because its libraries may be in a private directory. It drops its privileges before
    /// it reads any input.
    private static func spawn(
        _ arguments: [String], _ input: ArchiveReader.Input, socket: borrowing FileDescriptor,
        output: borrowing FileDescriptor
    ) throws -> SpawnedProcess {
        try setNonBlocking(socket.raw, false)
        var descriptors: [Int32: Int32] = [0: socket.raw, 1: output.raw]
        if case .descriptor(let file) = input { descriptors[0] = file }
        return try SpawnPlan(
            arguments: ["/proc/self/exe", "--internal-read-archive"] + arguments,
            environment: getenv("LD_LIBRARY_PATH").map { ["LD_LIBRARY_PATH=\(String(cString: $0))"] } ?? [],
            descriptors: descriptors, rights: .inherited
        ).start()
    }

    /// The next `count` bytes of output, valid until the next call; nil if it ends before them.
    func take(_ count: Int) throws -> UnsafeRawBufferPointer? {
        guard let base = buffer.baseAddress else { return nil }
        if end - start < count {
            memmove(base, base + start, end - start)
            (start, end) = (0, end - start)
        }
        while end - start < count {
            try waitForOutput()
            let got = try check("read", "the archive parser") { read(output.raw, base + end, buffer.count - end) }
            if got == 0 { return nil }
            end += got
        }
        start += count
        return UnsafeRawBufferPointer(rebasing: buffer[(start - count)..<start])
    }

    private func waitForOutput() throws {
        var idle = 0
        while idle < Self.idlePolls {
            try cancellation.check()
            var waits = [
                pollfd(fd: output.raw, events: Int16(POLLIN), revents: 0),
                pollfd(fd: source == nil ? -1 : feed.raw, events: Int16(POLLOUT), revents: 0),
            ]
            let ready = try check("poll", "the archive parser") { poll(&waits, 2, Self.pollMilliseconds) }
            idle = ready == 0 ? idle + 1 : 0
            if waits[1].revents != 0 { try sendInput() }
            if waits[0].revents != 0 { return }
        }
        throw CoveyError(.deadline, "the archive parser made no progress for two minutes", retryable: false)
    }

    private func sendInput() throws {
        if pending.isEmpty {
            guard let piece = try source?() else {
                source = nil
                try check("shutdown", "the archive parser") { shutdown(feed.raw, Int32(SHUT_WR)) }
                return
            }
            pending = piece
        }
        let sent = send(feed.raw, pending.baseAddress, pending.count, Int32(MSG_DONTWAIT) | Int32(MSG_NOSIGNAL))
        if sent >= 0 {
            pending = UnsafeRawBufferPointer(rebasing: pending[sent...])
        } else if errno == EPIPE || errno == ECONNRESET {
            // The child has exited, and its output says why.
            source = nil
        } else if errno != EAGAIN && errno != EINTR {
            throw SystemError("send", "the archive parser")
        }
    }
}
