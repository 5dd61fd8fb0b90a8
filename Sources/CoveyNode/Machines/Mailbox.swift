internal import CoveySystem
internal import Synchronization

/// A worker's message queue. Any thread can post, and the worker takes all waiting messages at once.
///
/// Bounded by its senders: a run has a handful of events, and equal messages are coalesced.
final class Mailbox<Message: Equatable & Sendable>: Sendable {
    private struct State {
        var messages: [Message] = []
        var closed = false
    }

    private let state = Mutex(State())
    private let bell: AsyncStream<Void>.Continuation
    /// Rings when messages wait; one reader.
    let rings: AsyncStream<Void>

    init() { (rings, bell) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1)) }

    /// Adds a message unless an equal one is waiting. Returns false if the mailbox is closed.
    @discardableResult
    func post(_ message: Message) -> Bool {
        let open = state.withLock { state in
            if !state.closed && !state.messages.contains(message) { state.messages.append(message) }
            return !state.closed
        }
        if open { bell.yield() }
        return open
    }

    /// Returns messages to the front of the queue without waking the reader, which sets its own timer.
    func putBack(_ messages: [Message]) {
        state.withLock { state in
            if !state.closed { state.messages = messages + state.messages.filter { !messages.contains($0) } }
        }
    }

    /// Takes all messages, in order.
    func take() -> [Message] {
        state.withLock { state in
            defer { state.messages = [] }
            return state.messages
        }
    }

    /// Takes all messages and accepts no more.
    func close() -> [Message] {
        bell.finish()
        return state.withLock { state in
            defer { state = State(closed: true) }
            return state.messages
        }
    }
}

/// Tells any number of waiters that something changed.
final class Signal: Sendable {
    private struct State {
        var waiters: [UInt64: AsyncStream<Void>.Continuation] = [:]
        var next: UInt64 = 0
    }

    private let state = Mutex(State())

    /// Wakes everybody.
    func notify() {
        let waiters = state.withLock { Array($0.waiters.values) }
        for waiter in waiters { waiter.yield() }
    }

    /// Calls `check` now and after each ``notify()``, until it returns a value. Errors: ``ErrorCode/deadline``.
    func wait<T: Sendable>(
        _ limit: Duration, _ what: String, until check: @escaping @Sendable () async throws -> T?
    ) async throws -> T {
        try await withDeadline(limit, what) { () async throws -> T in
            var changes = self.subscribe().makeAsyncIterator()
            repeat {
                if let value = try await check() { return value }
            } while await changes.next() != nil
            throw CancellationError()
        }
    }

    /// A stream that yields after each ``notify()`` (several may become one), from now on.
    func subscribe() -> AsyncStream<Void> {
        let (stream, continuation) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
        let key = state.withLock { state in
            state.next += 1
            state.waiters[state.next] = continuation
            return state.next
        }
        continuation.onTermination = { [weak self] _ in
            self?.state.withLock { _ = $0.waiters.removeValue(forKey: key) }
        }
        return stream
    }
}
