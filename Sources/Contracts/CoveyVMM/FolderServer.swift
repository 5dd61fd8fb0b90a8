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
}
