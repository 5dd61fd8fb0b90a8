package import CoveySystem
internal import GRPCCore
internal import Glibc
internal import Synchronization

/// A Unix socket that carries one call as ``CallFrame``s. The socket's buffer is its flow control, and closing it cancels.
///
/// It has one reader and any number of writers. A read or write that is cancelled leaves the stream of frames intact.
package final class CallConnection: Sendable {
    private struct Input {
        var bytes: ArraySlice<UInt8> = []
        var isWaiting = false
        /// How often ``watchPeer(interval:)`` has found the reader waiting since bytes last arrived.
        var silences = 0
        var failure: (any Error)?
        /// How often ``checkProgress(patience:)`` has found the reader waiting for the rest of the current frame.
        var stalls: Int = 0
        var budget: FrameBudget?
        /// What the budget counts for this connection.
        var charged: Int = 0

        /// Tells the budget the size of the unfinished frame. Returns whether it fits.
        mutating func charge(_ size: Int) -> Bool {
            let counted: Int = size > FrameBudget.uncounted ? size : 0
            guard counted != charged, let budget else { return true }
            guard budget.change(from: charged, to: counted) else { return false }
            charged = counted
            return true
        }
    }

    private let socket: ByteStream
    private let reactor: Reactor
    private let largestFrame: Int
    private let input = Mutex(Input())
    private let unsent = Mutex<ArraySlice<UInt8>>([])

    private static var lost: RPCError { RPCError(code: .unavailable, message: "the connection was closed") }

    package init(_ socket: ByteStream, reactor: Reactor, largestFrame: Int) {
        self.socket = socket
        self.reactor = reactor
        self.largestFrame = largestFrame
    }

    deinit { _ = input.withLock { $0.charge(0) } }

    /// Counts unfinished frames against a budget. A read fails if that is used up.
    package func limit(by budget: FrameBudget) { input.withLock { $0.budget = budget } }

    /// Sends the greeting. Returns whether the peer has sent it too.
    package func greet() async throws -> Bool {
        // A peer that has already closed may still have said what it is.
        unsent.withLock { $0 += CallFrame.greeting }
        _ = try? sendSome()
        while input.withLock({ $0.bytes.count }) < CallFrame.greeting.count { try await receive(atLeast: 0) }
        return input.withLock { input in
            defer { input.bytes.removeFirst(CallFrame.greeting.count) }
            return input.bytes.starts(with: CallFrame.greeting)
        }
    }

    /// Fails reads that find no more data, and all writes.
    package func abort(with error: any Error) {
        input.withLock { $0.failure = $0.failure ?? error }
        socket.shutdown()
    }

    private func duplicate() throws -> FileDescriptor {
        FileDescriptor(owning: try check("fcntl") { fcntl(socket.raw, F_DUPFD_CLOEXEC, 3) })
    }

    // MARK: Reading

    /// The next frame other than a heartbeat.
    package func read() async throws -> CallFrame {
        while true {
            let (frame, missing) = try takeFrame()
            guard let frame else {
                try await receive(atLeast: missing)
                continue
            }
            if case .heartbeat = frame { continue }
            return frame
        }
    }

    private func takeFrame() throws -> (frame: CallFrame?, missing: Int) {
        try input.withLock { input in
            guard let kind = input.bytes.first, let length = CallFrame.length(in: input.bytes) else { return (nil, 0) }
            guard length <= largestFrame else {
                throw RPCError(
                    code: .resourceExhausted, message: "a message of \(length) bytes is larger than \(largestFrame)")
            }
            let size = CallFrame.headerSize + length
            guard size <= input.bytes.count else {
                let held: Int = input.bytes.count
                if input.charge(held) { return (nil, size - held) }
                throw RPCError(
                    code: .resourceExhausted,
                    message: "this user's unfinished messages exceed \((input.budget?.limit ?? 0) >> 20) MiB")
            }
            _ = input.charge(0)
            input.stalls = 0
            let payload = input.bytes.prefix(size).dropFirst(CallFrame.headerSize)
            // A slice would keep the whole frame's memory until more bytes arrive.
            input.bytes.removeFirst(size)
            if size > FrameBudget.uncounted { input.bytes = Array(input.bytes)[...] }
            return (try CallFrame(kind: kind, payload: payload), 0)
        }
    }

    private func receive(atLeast missing: Int) async throws {
        while true {
            try Task.checkCancellation()
            let bytes: [UInt8]?
            do { bytes = try readSome(socket.raw, limit: min(max(missing, 16 << 10), 1 << 20)) } catch { bytes = [] }
            if let bytes {
                return try input.withLock { input in
                    guard !bytes.isEmpty else { throw input.failure ?? Self.lost }
                    if input.bytes.isEmpty { input.bytes = bytes[...] } else { input.bytes += bytes }
                    input.silences = 0
                }
            }
            input.withLock { $0.isWaiting = true }
            defer { input.withLock { $0.isWaiting = false } }
            try await reactor.readable(socket.raw)
        }
    }

    /// Aborts the connection when the reader has waited in vain for three intervals. Runs until it is cancelled.
    package func watchPeer(interval: Duration) async throws {
        while true {
            // Silence has no event.
            try await Task.sleep(for: interval)
            let silences = input.withLock { input in
                input.silences = input.isWaiting ? input.silences + 1 : 0
                return input.silences
            }
            if silences >= 3 { return abort(with: RPCError(code: .unavailable, message: "the peer does not respond")) }
        }
    }

    /// Aborts the connection once so many checks have found the reader waiting for the rest of the same frame.
    ///
    /// A connection that is idle between frames, or that nobody reads, stays open.
    package func checkProgress(patience: Int) {
        let isStalled: Bool = input.withLock { input in
            if input.isWaiting && !input.bytes.isEmpty { input.stalls += 1 }
            return input.stalls >= patience
        }
        if isStalled { abort(with: RPCError(code: .deadlineExceeded, message: "the peer did not finish its message")) }
    }

    /// Returns when the peer has closed, even if its frames have not been read.
    package func waitForHangup() async throws {
        let own = try duplicate()
        try await reactor.closed(own.raw)
        try own.close()
    }

    // MARK: Writing

    /// Adds a frame that is sent with the next ``write(_:)``.
    package func hold(_ frame: CallFrame) {
        var bytes: [UInt8] = []
        frame.append(to: &bytes)
        unsent.withLock { if $0.isEmpty { $0 = bytes[...] } else { $0 += bytes } }
    }

    /// Returns when the socket has taken the frame.
    package func write(_ frame: CallFrame) async throws {
        hold(frame)
        if try sendSome() { return }
        // The reactor takes one writer for each descriptor.
        let own = try duplicate()
        repeat { try await reactor.writable(own.raw) } while try !sendSome()
        try own.close()
    }

    /// Does not wait. A peer that has not read what was sent before needs none.
    package func sendHeartbeat() {
        if unsent.withLock({ $0.isEmpty }) { hold(.heartbeat) }
        _ = try? sendSome()
    }

    /// Returns whether nothing is left.
    private func sendSome() throws -> Bool {
        try unsent.withLock { unsent in
            while !unsent.isEmpty {
                let sent = unsent.withUnsafeBytes { send(socket.raw, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
                if sent >= 0 {
                    unsent.removeFirst(sent)
                } else if errno == EAGAIN {
                    return false
                } else if errno != EINTR {
                    unsent = []
                    throw Self.lost
                }
            }
            unsent = []
            return true
        }
    }
}
