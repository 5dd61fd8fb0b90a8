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
