internal import CoveyModel

/// Where a workspace's facts stand: in labels of its machine and in references of its checkout's repository. Either is
/// enough to go on.
struct WorkspaceNames: Hashable, Sendable {
    /// Labels of the machine.
    enum Label {
        /// The name under which it was opened. Copies keep it, so it selects no machine.
        static let name = "covey.workspace/name"
        /// The top of the checkout on its host.
        static let folder = "covey.workspace/folder"
        /// The folder in the machine.
        static let path = "covey.workspace/path"
        /// Where the daemon starts commands instead of ``path``.
        static let workdir: String = "covey.workspace/workdir"
        /// The commit that was opened.
        static let base = "covey.workspace/base"
        /// The commit with what was not committed; as ``base`` where there was nothing.
        static let opened = "covey.workspace/opened"
    }

    /// Where references of all workspaces of a repository are.
    static let root = "refs/covey"
    /// Where what was pulled from closed ones is, where no branch has it.
    static let closed = "refs/covey-closed"
    private static let longestLabel = 256

    /// The workspace's name.
    let name: String

    /// The workspace's references.
    var references: String { "\(Self.root)/\(component)" }
    /// The name as a part of a reference, which cannot have all the dots that a VM's name can.
    var component: String {
        name.contains("..") || name.hasPrefix(".") || name.hasSuffix(".") || name.hasSuffix(".lock")
            ? name.replacing(".", with: "%2e") : name
    }
    /// The id of the machine that the references belong to, as a blob.
    var owner: String { "\(references)/vm" }
    /// The commit that was opened.
    var base: String { "\(references)/base" }
    /// The commit with what was not committed.
    var opened: String { "\(references)/opened" }
    /// The newest commit that was pushed into the machine.
    var pushed: String { "\(references)/pushed" }
    /// The paths of the credentials in the machine, as a blob.
    var credentials: String { "\(references)/credentials" }
    /// What was pulled.
    var machine: String { "\(references)/machine" }
    /// The machine's commits that were pulled.
    var head: String { "\(machine)/head" }
    /// The machine's uncommitted work that was pulled.
    var uncommitted: String { "\(machine)/uncommitted" }
    /// The branch that a pull makes.
    var branch: String { "covey/\(component)" }

    /// A label's value: of what is too long the end.
    static func labelled(_ text: String) -> String {
        var bytes = Array(text.utf8.suffix(longestLabel))
        // A cut character goes whole.
        while let first = bytes.first, first & 0xC0 == 0x80 { bytes.removeFirst() }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// A name for a checkout: its folder's, as a DNS label.
    static func suggested(_ folder: String) -> String {
        let last = folder.split(separator: "/").last.map { String($0) } ?? ""
        var label = ""
        for byte in last.lowercased().utf8 {
            let isPlain = (97...122).contains(byte) || (48...57).contains(byte)
            if isPlain {
                label.unicodeScalars.append(Unicode.Scalar(byte))
            } else if !label.isEmpty, label.last != "-" {
                label += "-"
            }
        }
        label = String(label.prefix(40))
        while label.last == "-" { label.removeLast() }
        return label.isEmpty ? "workspace" : label
    }
}

extension WorkspaceNames {
    /// The names that have this ``component``.
    init(component: String) { name = component.replacing("%2e", with: ".") }
}

/// A workspace as its machine's labels have it.
struct Workspace: Encodable, Sendable {
    /// Its name, which is its machine's.
    var name: String
    /// The machine's name; nil where there is none any more.
    var machine: String?
    /// The machine's id.
    var machineID: String?
    /// The machine's phase.
    var phase: MachinePhase?
    /// The image.
    var image: String?
    /// The checkout's folder on its host.
    var folder: String
    /// The folder in the machine.
    var path: String
    /// The commit that was opened.
    var base: String
    /// The commit with what was not committed.
    var opened: String
    /// The names of the workspace that was opened, of which this one may be a copy.
    var origin: WorkspaceNames
    /// Where the machine mounts what outlasts it: named volumes and shared directories.
    var lastingPaths: [String] = []

    /// A machine's workspace; nil where it has none.
    init?(_ machine: VirtualMachine) {
        let labels = machine.metadata.labels
        guard let name = labels[WorkspaceNames.Label.name], let base = labels[WorkspaceNames.Label.base] else {
            return nil
        }
        self.name = machine.metadata.name
        origin = WorkspaceNames(name: name)
        lastingPaths = machine.spec.volumes.filter { !$0.anonymous }.map(\.path) + machine.spec.shares.map(\.path)
        self.machine = machine.metadata.name
        machineID = machine.metadata.id.description
        phase = machine.isDormant ? .running : machine.status.phase
        image = machine.spec.image
        folder = labels[WorkspaceNames.Label.folder] ?? ""
        path = labels[WorkspaceNames.Label.path] ?? ""
        self.base = base
        opened = labels[WorkspaceNames.Label.opened] ?? base
    }

    /// Names of its references.
    var names: WorkspaceNames { WorkspaceNames(name: name) }

    private enum CodingKeys: String, CodingKey {
        case name, machine, machineID = "machineId", phase, image, folder, path, base, opened
    }
}
