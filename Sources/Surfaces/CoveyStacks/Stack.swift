package import CoveyModel

/// One thing that a stack declares, or that exists, by the fields of its kind.
package struct StackResource: Hashable, Sendable {
    /// What it is.
    package var kind: StackKind
    /// Its name.
    package var name: String
    /// What is said of it.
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
    /// See ``BackupScope/needsNames``.
    var backupNeedsNames: Bool = false
    /// Why a VM that should be running has never started.
    package var startError: CoveyError?
    /// Its `files` and `userData`, by their paths in the guest.
    package var fileStamps: [String: FileStamp] = [:]
    /// The declared contents of those.
    package var contents: [MachineFile] = []
    /// What an image gives its VMs, by their keys. A VM or a service has those of its image.
    package var imageValues: [String: StackValue] = [:]
    /// Whether a VM runs.
    package var run = Run.down
    /// The keys whose values a running VM gets only at its next start.
    package var pendingKeys: [String] = []
    /// Its ports in the order in which they were published.
    package var portsByAge: [PublishedPort] = []

    /// What a restart means for a VM.
    package enum Run: Hashable, Sendable {
        /// Its next start has all changes.
        case down
        /// It was created stopped, and has never run.
        case unstarted
        case running
        case asleep
        /// It cannot be restarted, for this reason.
        case held(String)
    }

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

    /// `KIND/NAME`.
    package var id: String { "\(kind.rawValue)/\(name)" }

    /// The items of a list; none for any other value.
    package func items(_ key: String) -> [String] { if case .list(let items)? = fields[key] { items } else { [] } }

    /// The machines that it waits for.
    package var after: [String] { items("after") }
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
