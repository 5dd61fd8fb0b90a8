internal import Synchronization

/// The bytes of unfinished frames that several connections may hold together.
package final class FrameBudget: Sendable {
    /// A frame is not counted up to this many bytes, so that ordinary calls work while the budget is used up.
    static let uncounted: Int = 64 << 10

    let limit: Int
    private let used: Mutex<Int> = Mutex(0)

    package init(bytes: Int) { limit = bytes }

    /// Changes what one connection holds. Returns false, and changes nothing, if the total would exceed the limit.
    func change(from old: Int, to new: Int) -> Bool {
        used.withLock { used in
            guard used - old + new <= limit else { return false }
            used += new - old
            return true
        }
    }
}
