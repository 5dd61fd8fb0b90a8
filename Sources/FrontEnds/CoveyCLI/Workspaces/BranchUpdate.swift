/// What becomes of a branch of the user's when a machine's commits come back.
enum BranchUpdate: Hashable, Sendable {
    /// There is none yet.
    case create
    /// It has them.
    case none
    /// It goes on to them.
    case advance(from: String)
    /// It has commits that the machine has not.
    case diverged
    /// It is checked out somewhere, and its files would no longer be its commit's.
    case inUse

    /// - Parameters:
    ///   - current: What the branch is; nil where there is none.
    ///   - new: What it is to be.
    ///   - descends: Whether the new commit comes after the current one.
    ///   - isPast: Whether the current one comes after the new commit: the machine went back.
    ///   - isCheckedOut: Whether a working tree has it.
    init(current: String?, new: String, descends: Bool, isPast: Bool = false, isCheckedOut: Bool) {
        guard let current else {
            self = isCheckedOut ? .inUse : .create
            return
        }
        if current == new || isPast {
            self = .none
        } else if !descends {
            self = .diverged
        } else {
            self = isCheckedOut ? .inUse : .advance(from: current)
        }
    }
}
