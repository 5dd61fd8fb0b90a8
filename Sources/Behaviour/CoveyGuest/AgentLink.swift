internal import CCovey
internal import CoveySystem
internal import Glibc

/// The byte stream to the host: one that is there for good, or the newest connection to a socket that listens.
///
/// A virtio-serial port whose host is not connected is always readable (its end) and hung up, so it is watched
/// edge-triggered: the driver wakes its waiters when the host comes, goes, sends, or takes.
/// Source: drivers/char/virtio_console.c (port_fops_poll, port_fops_read, handle_control_message).
final class AgentLink {
    /// Closes a descriptor when nobody has it any more.
    private final class Stream {
        private let descriptor: FileDescriptor
        init(_ descriptor: consuming FileDescriptor) { self.descriptor = descriptor }
        var raw: Int32 { descriptor.raw }
    }

    private let loop: EventLoop
    /// Where connections come from; nil where the stream is there for good.
    private let listener: Stream?
    private var stream: Stream?
    private var queue: [[UInt8]] = []
    private var sent = 0

    /// Bytes that wait to be written.
    private(set) var queued = 0
    /// Bytes that the host's side has taken since the queue was last dropped.
    private(set) var taken = 0
    /// What came.
    var onBytes: ([UInt8]) -> Void = { _ in }
    /// The host is gone; it may come again.
    var onGone: () -> Void = {}
    /// There is room again.
    var onDrained: () -> Void = {}

    init(_ descriptor: consuming FileDescriptor, loop: EventLoop) throws(SystemError) {
        try setNonBlocking(descriptor.raw)
        let listens = covey_listens(descriptor.raw) == 1
        let given = Stream(descriptor)
        listener = listens ? given : nil
        stream = listens ? nil : given
        self.loop = loop
    }

    /// Begins to watch; after the callbacks are set.
    func begin() throws(SystemError) {
        guard let listener else { return try watch() }
        try loop.add(listener.raw, .readable) { [weak self] _ in self?.accept() }
    }

    private func watch() throws(SystemError) {
        guard let stream else { return }
        let edge = EventLoop.Readiness(rawValue: 1 << 31)
        try loop.add(stream.raw, [.readable, .writable, edge]) { [weak self] _ in
            self?.write()
            self?.read()
        }
    }

    /// Whoever comes takes the place of the one before: that connection may be one that nobody ends any more.
    private func accept() {
        guard let listener else { return }
        do throws(SystemError) {
            guard let connection = try acceptUnix(listener.raw) else { return }
            guard covey_comes_from_host(connection.raw) == 1 else { return }
            leave()
            stream = Stream(connection)
            try watch()
        } catch {
            agentLog("\(error)")
            // What could not be taken goes on waiting, and would be tried without end.
            loop.remove(listener.raw)
            loop.after(.seconds(1)) { [weak self] in
                attempt { () throws(SystemError) in try self?.begin() }
            }
        }
    }

    /// Writes bytes, now or as soon as the host takes them.
    func send(_ bytes: [UInt8]) {
        guard !bytes.isEmpty, stream != nil else { return }
        queue.append(bytes)
        queued += bytes.count
        write()
    }

    /// Drops what waits to be written.
    func dropQueue() {
        queue = []
        sent = 0
        queued = 0
        taken = 0
    }

    private enum Left { case more, nothing, end }

    private func read() {
        for _ in 0..<16 {
            let (bytes, left) = readBatch(limit: 65536)
            if !bytes.isEmpty { onBytes(bytes) }
            switch left {
            case .more: continue
            case .nothing: return
            case .end: return gone()
            }
        }
        loop.post { [weak self] in self?.read() }
    }

    /// Reads until nothing is left or the limit is reached. One read of a port gives a page at most: what is done for
    /// each batch would take longer than the reading.
    private func readBatch(limit: Int) -> ([UInt8], Left) {
        guard let stream else { return ([], .nothing) }
        var left = Left.more
        let bytes = [UInt8](unsafeUninitializedCapacity: limit) { buffer, count in
            while count < limit {
                let got = Glibc.read(stream.raw, buffer.baseAddress.map { $0 + count }, limit - count)
                if got < 0 && errno == EINTR { continue }
                guard got > 0 else {
                    // An end behind bytes is looked for again once they are answered: the driver may not have known yet
                    // of the host that sent them.
                    left = got < 0 && errno == EAGAIN ? .nothing : count > 0 ? .more : .end
                    return
                }
                count += got
            }
        }
        return (bytes, left)
    }

    private func write() {
        guard let stream else { return }
        let before = queued
        do throws(SystemError) {
            while let first = queue.first {
                let put = try writeSome(stream.raw, first[sent...])
                if put == 0 { break }
                sent += put
                taken += put
                queued -= put
                if sent == first.count {
                    queue.removeFirst()
                    sent = 0
                }
            }
        } catch {
            return gone()
        }
        if queued < before { onDrained() }
    }

    /// A port's driver hears of a host's coming and going later than of its bytes: where the answer to a new session
    /// could not be written yet, this end is still the one before, and the answer goes out when the driver knows the host.
    private func gone() {
        guard listener != nil || queue.isEmpty || taken > 0 else { return }
        leave()
    }

    /// The host is gone, and a connection with it.
    private func leave() {
        dropQueue()
        if listener != nil, let stream {
            loop.remove(stream.raw)
            self.stream = nil
        }
        onGone()
    }

    /// Writes what waits, blocking at most `limit`: for the last words before the machine ends.
    func flush(limit: Duration) {
        let end = ContinuousClock.now + limit
        while queued > 0, ContinuousClock.now < end {
            write()
            // The machine ends here: its one thread has nothing else to do.
            if queued > 0 { usleep(2000) }
        }
    }

    /// Writes what waits as the machine's last words. Those of a connection may still be on their way in this machine,
    /// which ends with them: it is closed here, and that waits for the VMM.
    func finish(limit: Duration) {
        flush(limit: limit)
        guard listener != nil, let stream else { return }
        _ = covey_linger(stream.raw, 1)
        leave()
    }

    /// Ends the watch.
    func end() {
        for watched in [listener, stream] { if let watched { loop.remove(watched.raw) } }
    }
}
