package import CoveyModel

/// A folder of the host as one run of a machine is to see it.
package struct SharePlan: Hashable, Sendable {
    /// How the guest's kernel knows it.
    package var tag: String
    /// The folder, and whose rights it is served with.
    package var folder: SharedFolder
    /// The supervisor's name for the process that serves it.
    package var processName: String
    /// The socket that the VMM connects to, once; in a folder that only root can enter.
    package var socket: String
    /// What the process wrote to standard error.
    package var errorLog: String
    /// The guest's memory: its pages count as those of the process that touches them first.
    package var memory: ByteCount

    /// The plan of one of a run's folders.
    ///
    /// - Parameters:
    ///   - memory: The machine's.
    ///   - runFolder: A folder of this run that only root can enter.
    package init(
        _ folder: SharedFolder, index: Int, of machine: MachineID, run generation: Int64, memory: ByteCount,
        in runFolder: String
    ) {
        tag = folder.tag
        self.folder = folder
        self.memory = memory
        processName = "\(Self.processes(of: machine, run: generation))\(index)"
        socket = "\(runFolder)/share\(index)"
        errorLog = "\(runFolder)/share\(index).errors"
    }

    /// How the names of the processes begin that serve a run's folders.
    package static func processes(of machine: MachineID, run generation: Int64) -> String {
        "\(namePrefix)\(machine)-\(generation)-"
    }

    /// How the names of all processes begin that serve folders.
    package static let namePrefix = "share-"
}

/// Serves folders of the host to machines, each by a process of its own that ends with its VMM.
package protocol FolderServer: Sendable {
    /// Starts the process: when it returns, a VMM can connect to the plan's socket. What a failure leaves is a process
    /// of the plan's name, if any.
    ///
    /// Errors: ``ErrorCode/notFound``, ``ErrorCode/invalid`` and ``ErrorCode/denied`` for a folder that is none, or none
    /// to its user; ``ErrorCode/unsupported`` where this host cannot serve folders.
    func serve(_ plan: SharePlan) async throws

    /// What a share's path leads to, with its user's rights; nil if nothing.
    ///
    /// - Parameter limit: The size in bytes up to which a file is read; nil reads none.
    func inspect(_ folder: SharedFolder, reading limit: Int?) async -> ShareSource?

    /// Reports the changes in a share, in batches, until it is cancelled. Each path is empty for the share itself,
    /// or starts with a slash. The first batch is empty. Errors: ``ErrorCode/unsupported``, and those of `report`.
    ///
    /// - Parameter servers: The processes whose changes are left out, because the guest has made them itself.
    func watch(
        _ folder: SharedFolder, except servers: Set<String>, report: @escaping @Sendable ([String]) async throws -> Void
    ) async throws
}

/// A directory or file of the host.
package struct ShareSource: Hashable, Sendable {
    /// A file's content, and its mode and owner as a guest sees them.
    package struct Content: Hashable, Sendable {
        package let bytes: [UInt8]
        package let mode, user, group: UInt32

        package init(bytes: [UInt8], mode: UInt32, user: UInt32, group: UInt32) {
            self.bytes = bytes
            self.mode = mode
            self.user = user
            self.group = group
        }
    }

    /// Without symbolic links.
    package let path: String
    /// Its device and inode numbers.
    package let identity: [UInt64]
    package let isFile: Bool
    package var content: Content?

    package init(path: String, identity: [UInt64], isFile: Bool) {
        self.path = path
        self.identity = identity
        self.isFile = isFile
    }
}
