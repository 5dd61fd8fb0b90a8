/// The result of a task, as its parent or a task that runs after it is told.
package struct TaskNews: Hashable, Codable, Sendable {
    /// The task that has finished.
    package var sender: TaskID
    /// Its name.
    package var name: String
    /// Its result.
    package var phase: TaskPhase
    /// Whether the recipient is its parent.
    package var isChild: Bool

    /// Puts the parts together.
    package init(sender: TaskID, name: String, phase: TaskPhase, isChild: Bool) {
        (self.sender, self.name, self.phase, self.isChild) = (sender, name, phase, isChild)
    }
}

/// What is to happen to a task now.
package struct TaskStep: Hashable, Sendable {
    /// A task to create, or to run again if it exists and has not succeeded.
    package struct Child: Hashable, Sendable {
        /// Its whole name.
        package var name: String
        /// What it runs.
        package var spec: TaskSpec

        /// Puts the parts together.
        package init(name: String, spec: TaskSpec) { (self.name, self.spec) = (name, spec) }
    }

    /// The most children of one step, which keeps its transaction within the store's limits.
    package static let childLimit = 8

    /// Its new status.
    package var status: TaskStatus
    /// The tasks that it starts.
    package var children: [Child] = []
    /// Whether its attempt's VM is to be deleted, or its unfinished children are to be cancelled.
    package var aborts = false
    /// Whether it is to be removed, with its children.
    package var removes = false
    /// Whether it needs another step at once.
    package var continues = false

    /// A step that only stores a status.
    package init(_ status: TaskStatus) { self.status = status }
}
