package import CoveyModel

/// One thing that a stack declares, or that exists, by the fields of its kind.
package struct StackResource: Hashable, Sendable {
    /// What it is.
    package var kind: StackKind
    /// Its name.
    package var name: String
    /// What is said of it; what is left out is left alone.
    package var fields: [String: StackValue]
    /// The stack that made it; nil for none.
    package var stack: String?
    /// Its revision, for a change that must not meet another; zero for what does not exist yet.
    package var revision: Int64
    /// What it has that no stack can say, for people.
    package var unsaid: [String] = []
    /// The volumes without whose data a service does not start.
    package var neededVolumes: [String] = []
    /// Whether the name of its image has been given to another image since.
    package var hasOldImage = false
    /// Why a VM that should be running has never started.
    package var startError: CoveyError?

    /// Puts the parts together.
    package init(
        _ kind: StackKind, _ name: String, _ fields: [String: StackValue] = [:], stack: String? = nil,
        revision: Int64 = 0
    ) {
        self.kind = kind
        self.name = name
        self.fields = fields
        self.stack = stack
        self.revision = revision
    }

    /// The machines that it waits for.
    package var after: [String] {
        guard case .list(let names) = fields["after"] else { return [] }
        return names
    }
}

/// Networks, volumes, images and machines that belong together.
package struct Stack: Hashable, Sendable {
    /// The label that all it makes carries, with its name.
    package static let label = Metadata<VirtualMachine>.stackLabel

    /// Its name.
    package var name: String
    /// What it declares, in the order in which it is made: by kind, then as the file has it, but for what waits.
    package var resources: [StackResource]

    /// Puts the parts together.
    package init(name: String, resources: [StackResource]) {
        self.name = name
        self.resources = resources
    }
}
