/// What the daemon does before it creates a VM or task.
package struct RunSteps: Hashable, Sendable {
    /// The size of a volume that ``createsVolumes`` creates. It is sparse.
    package static let volumeSize = ByteCount.gibibytes(10)

    /// Whether a missing image is pulled, without credentials.
    package var pulls: Bool
    /// Whether missing volumes are created. A read-only one is not, because it could only ever be empty.
    package var createsVolumes: Bool
    /// Gives the program's arguments.
    package var command: CommandOverride?
    /// The labels that missing volumes get, by name. One that has some is created even if it is read-only.
    package var volumeLabels: [String: [String: String]] = [:]
    /// Whether Debian's kernel is imported if there is none.
    package var importsKernel = false

    /// By default there are none.
    package init(pulls: Bool = false, createsVolumes: Bool = false, command: CommandOverride? = nil) {
        (self.pulls, self.createsVolumes, self.command) = (pulls, createsVolumes, command)
    }
}
