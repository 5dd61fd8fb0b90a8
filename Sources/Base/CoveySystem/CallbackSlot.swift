internal import Synchronization

/// Holds a closure that is set later.
///
/// Use it instead of a `Mutex` of a function type: there, every `withLock` writes the closure back inside two more
/// reabstraction thunks, so each call leaks and is slower than the one before.
package final class CallbackSlot<Callback: Sendable>: Sendable {
    private let stored = Mutex<Callback?>(nil)

    /// Creates an empty slot.
    package init() {}

    /// Nil until it is set.
    package var callback: Callback? { stored.withLock { $0 } }

    /// Replaces the closure.
    package func set(_ callback: Callback) { stored.withLock { $0 = callback } }
}
