package import CoveyGuestProtocol
package import CoveyModel
internal import CoveySystem
internal import Synchronization

/// A program in a guest: its output is recorded in a journal, and any number of clients follow the journal.
///
/// Clients that are attached hold the program back when they are slow; those that only read logs do not.
package final class ExecChannel: Sendable {
    /// How far an attached client may lag behind before the program has to wait; less than the journal keeps.
    private static let slack: Int64 = 8 << 20
    /// After a daemon restart the recording gets only so far ahead before it waits, once, for clients to come back.
    private static let (resumedSlack, resumedPause) = (Int64(2 << 20), Duration.seconds(5))

    private struct State {
        var stream: (any GuestExecStream)?
        var exit: Int32?
        var failure: CoveyError?
        var begun = false
        var pid: Int32?
        var hasExitedItself = false
        var isLost = false
        var isFlushing = false
        var wasAttached = false
        /// The end of the journal, and how far each attached follower has read, as sums of both streams' offsets.
        var recorded: Int64 = 0
        var attached: [UInt64: Int64] = [:]
        var followers: Set<UInt64> = []
        var nextFollower: UInt64 = 0
    }

    /// The program's id.
    package let id: String
    private let journal: Journal
    private let pool: BlockingPool
    private let clock: NodeClock
    private let disk: DiskMonitor
    private let state = Mutex(State())
    private let progress = Signal()
    private let consumption = Signal()

    init(id: String, journal: Journal, pool: BlockingPool, clock: NodeClock, disk: DiskMonitor) {
        self.id = id
        self.disk = disk
        self.journal = journal
        self.pool = pool
        self.clock = clock
    }

    /// Records a program until it has ended: through a stream that is attached from its first byte, or by attaching
    /// where the recording stopped. Returns its exit code.
    func record(_ session: any GuestSession, _ attached: (any GuestExecStream)? = nil) async throws -> Int32 {
        let (offsets, known) = try await pool.run { [journal] in try journal.resume() }
        if let known {
            state.withLock { $0.exit = known }
            progress.notify()
            return known
        }
        let stream: any GuestExecStream
        if let attached {
            stream = attached
        } else {
            stream = try await session.attach(
                id, from: [.standardOutput: UInt64(offsets.output), .standardError: UInt64(offsets.error)])
        }
        state.withLock { state in
            (state.stream, state.pid) = (stream, stream.pid)
            state.begun = true
            state.isFlushing = false
            state.recorded = offsets.output + offsets.error
            // A recorder is cancelled when its run ends, and must not undo what the cleanup has reported since.
            if !Task.isCancelled { state.failure = nil }
        }
        progress.notify()
        defer { state.withLock { $0.stream = nil } }
        var ends: [GuestOutput: Int64] = [.standardOutput: offsets.output, .standardError: offsets.error]
        var pauseAt =
            attached == nil && session.hello.configured ? offsets.output + offsets.error + Self.resumedSlack : nil
        while let output = try await stream.next() {
            switch output {
            case .bytes(let which, let offset, let bytes):
                ends[which] = Int64(offset) + Int64(bytes.count)
                let content: JournalEntry.Content =
                    switch which {
                    case .standardOutput: .output(bytes)
                    case .standardError: .error(bytes)
                    }
                try await append(content, offset: Int64(offset))
                let total = ends.values.reduce(0, +)
                state.withLock { $0.recorded = total }
                if let limit = pauseAt, total > limit {
                    pauseAt = nil
                    if state.withLock({ $0.attached.isEmpty && !$0.isFlushing }) {
                        try await clock.sleep(Self.resumedPause)
                    }
                }
                try await waitForFollowers()
            case .dropped(let which, let count):
                try await append(.lost(Int64(count)), offset: ends[which] ?? 0)
            case .ended(let exit):
                switch exit {
                case .exited: state.withLock { $0.hasExitedItself = true }
                case .signalled: break
                case .notStarted(_, let message), .outOfMemory(_, let message):
                    try await append(.error(Array("covey: \(message)\n".utf8)), offset: ends[.standardError] ?? 0)
                }
                try await finish(exit.code)
                return exit.code
            }
        }
        throw CoveyError(.unavailable, "the guest closed exec \(id) without an exit code")
    }

    /// Records the rest without waiting for slow followers, because the guest is gone.
    func flush() {
        state.withLock { $0.isFlushing = true }
        consumption.notify()
    }

    /// Records an end that the guest could not tell any more.
    func finish(_ code: Int32) async throws {
        guard state.withLock({ $0.exit }) == nil else { return }
        try await append(.exit(code), offset: 0)
        state.withLock { $0.exit = code }
        progress.notify()
        let journal = journal
        try await pool.run { journal.close() }
    }

    /// Records that nobody can tell this program's end, unless it is known.
    func lose(_ why: String, code: Int32) async throws {
        let (offsets, known) = try await pool.run { [journal] in try journal.resume() }
        guard known == nil else { return }
        state.withLock { $0.isLost = true }
        try await append(.error(Array("covey: \(why)\n".utf8)), offset: offsets.error)
        try await finish(code)
    }

    /// Waits for the end. Nil if the guest did not report it.
    func waitForExit() async throws -> Int32? {
        var changes = progress.subscribe().makeAsyncIterator()
        repeat {
            let (exit, isLost) = state.withLock { ($0.exit, $0.isLost || $0.failure != nil) }
            if isLost || exit != nil { return isLost ? nil : exit }
        } while await changes.next() != nil
        throw CancellationError()
    }

    /// Whether somebody follows it.
    var isFollowed: Bool { state.withLock { !$0.followers.isEmpty } }

    /// Whether a client has ever attached. Reading the logs does not count.
    var wasAttached: Bool { state.withLock { $0.wasAttached } }

    /// Moves the recording, under those who follow it.
    func move(to path: String, isRemovedAtEnd: Bool) async throws {
        try await pool.run { [journal] in try journal.move(to: path, isRemovedAtEnd: isRemovedAtEnd) }
    }

    /// Notes that the guest has started the process, so that the end of its run gives it an exit code.
    func markBegun(pid: Int32? = nil) { state.withLock { ($0.begun, $0.pid) = (true, pid ?? $0.pid) } }

    /// The process id in the guest, if it is known.
    package var pid: Int32? { state.withLock { $0.pid } }

    /// The journal keeps only a code. One above 128 stands for a signal, unless the guest has said otherwise.
    package func exit(_ code: Int32, at time: Timestamp) async throws -> ExecExit {
        var exit = ExecExit(code: code, signal: code > 128 && !state.withLock { $0.hasExitedItself } ? code - 128 : nil)
        if exit.signal == 9, let deadline = try await pool.run({ [journal] in try journal.subject()?.deadline }) {
            exit.timedOut = deadline <= time
        }
        return exit
    }

    /// Whether it was ever attached to.
    package var hasBegun: Bool { state.withLock { $0.begun } }

    /// Says that the program will never run: who follows it gets the reason, unless it ran before.
    func abandon(_ reason: CoveyError) {
        state.withLock { $0.failure = reason }
        progress.notify()
    }

    /// Why the program will never run.
    fileprivate var failure: CoveyError? { state.withLock { $0.failure } }

    /// The exit code; nil while the program runs.
    package var exitCode: Int32? { state.withLock { $0.exit } }

    /// Writes to standard input, waiting while the program does not read.
    package func write(_ bytes: [UInt8]) async throws { try await stream().write(bytes) }

    /// Ends standard input.
    package func closeInput() async throws { try await stream().closeInput() }

    /// Changes the terminal's size.
    package func resize(_ size: GuestTerminalSize) async throws { try await stream().resize(size) }

    /// Sends a signal to the program's process group.
    package func signal(_ number: Int32) async throws { try await stream().signal(number) }

    /// Bytes of each output that were recorded so far.
    package func recorded() async throws -> Journal.Offsets {
        try await pool.run { [journal] in try journal.resume().offsets }
    }

    /// Follows what the program says.
    ///
    /// - Parameters:
    ///   - attached: Whether the program waits for this follower when it is slow.
    package func follow(attached: Bool) -> ExecFollower {
        let id = state.withLock { state in
            state.nextFollower += 1
            state.followers.insert(state.nextFollower)
            if attached {
                state.attached[state.nextFollower] = 0
                state.wasAttached = true
            }
            return state.nextFollower
        }
        return ExecFollower(channel: self, id: id, changes: progress.subscribe())
    }

    fileprivate func read(_ position: Journal.Position) async throws -> ([JournalEntry], Journal.Position) {
        try await pool.run { [journal] in try journal.read(from: position) }
    }

    fileprivate func consumed(_ follower: UInt64, through offsets: Journal.Offsets) {
        state.withLock { state in
            if state.attached[follower] != nil { state.attached[follower] = offsets.output + offsets.error }
        }
        consumption.notify()
    }

    fileprivate func leave(_ follower: UInt64) {
        state.withLock { state in
            state.attached[follower] = nil
            state.followers.remove(follower)
        }
        consumption.notify()
    }

    /// The stream to the guest. Input and controls wait for it: through the VM's boot, or while the guest reconnects.
    private func stream() async throws -> any GuestExecStream {
        if let stream = try currentStream() { return stream }
        let changes = progress.subscribe()
        return try await withWorkDeadline(.seconds(hasBegun ? 30 : 600), "reaching exec \(id) in its guest") { [self] in
            if let stream = try currentStream() { return stream }
            for await _ in changes {
                if let stream = try currentStream() { return stream }
            }
            throw CancellationError()
        }
    }

    /// Nil while there is none yet. Errors: ``ErrorCode/conflict`` if there never will be one.
    private func currentStream() throws -> (any GuestExecStream)? {
        let (stream, isOver) = state.withLock { ($0.stream, $0.exit != nil || $0.failure != nil) }
        if stream == nil && isOver { throw CoveyError(.conflict, "exec \(id) has exited") }
        return stream
    }

    private func append(_ content: JournalEntry.Content, offset: Int64) async throws {
        let entry = JournalEntry(time: clock.now(), content: content, offset: offset)
        while true {
            do {
                try await pool.run { [journal] in try journal.append(entry) }
                break
            } catch let error as CoveyError where error.code == .exhausted {
                // On a full disk the program waits until there is room again: nothing of it is lost.
                // Its exit must not wait, since stopping and deleting the VM record one.
                if case .exit = content, try await disk.makeRoom(for: .record) { continue }
                try await clock.sleep(.seconds(1))
            }
        }
        progress.notify()
    }

    private func waitForFollowers() async throws {
        guard isAhead else { return }
        let changes = consumption.subscribe()
        guard isAhead else { return }
        for await _ in changes where !isAhead { return }
        try Task.checkCancellation()
    }

    private var isAhead: Bool {
        state.withLock { state in
            !state.isFlushing && state.attached.values.contains { state.recorded - $0 > ExecChannel.slack }
        }
    }
}

/// A reader of an ``ExecChannel``. One task reads.
package final class ExecFollower: Sendable {
    private let channel: ExecChannel
    private let id: UInt64
    private let changes: AsyncStream<Void>
    private let state = Mutex((position: Journal.Position.start, done: false, offsets: Journal.Offsets()))

    fileprivate init(channel: ExecChannel, id: UInt64, changes: AsyncStream<Void>) {
        self.channel = channel
        self.id = id
        self.changes = changes
    }

    deinit { channel.leave(id) }

    /// What was said since the last call, waiting for more. Nil after the exit code.
    package func next() async throws -> [JournalEntry]? {
        if state.withLock({ $0.done }) { return nil }
        var iterator = changes.makeAsyncIterator()
        while true {
            let failure = channel.failure
            if let entries = try await available() { return entries }
            if let failure { throw failure }
            guard await iterator.next() != nil else { throw CancellationError() }
        }
    }

    /// What was said since the last call, without waiting; nil where there is nothing new.
    package func available() async throws -> [JournalEntry]? {
        let (entries, position) = try await channel.read(state.withLock { $0.position })
        guard !entries.isEmpty else { return nil }
        let offsets = state.withLock { state in
            state.position = position
            for entry in entries {
                switch entry.content {
                case .output(let bytes): state.offsets.output = entry.offset + Int64(bytes.count)
                case .error(let bytes): state.offsets.error = entry.offset + Int64(bytes.count)
                case .lost: break
                case .exit: state.done = true
                }
            }
            return state.offsets
        }
        channel.consumed(id, through: offsets)
        return entries
    }
}
