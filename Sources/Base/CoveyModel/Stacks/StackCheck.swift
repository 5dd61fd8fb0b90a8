/// The calls of a plan that have no dry run of their own, or that depend on each other.
package struct StackCheck: Sendable {
    /// A volume that is created or grown.
    package struct PlannedVolume: Sendable {
        package let name: String
        package let size: ByteCount
        package let labels: [String: String]

        package init(name: String, size: ByteCount, labels: [String: String] = [:]) {
            self.name = name
            self.size = size
            self.labels = labels
        }
    }

    /// What an existing VM or service is after the plan.
    package struct Outcome: Sendable {
        package let name: String
        package let isService: Bool
        /// One for each of its VMs, all equal; none if it is removed.
        package let specs: [MachineSpec]

        package init(name: String, isService: Bool, specs: [MachineSpec]) {
            self.name = name
            self.isService = isService
            self.specs = specs
        }
    }

    package var networks: [NetworkRequest] = []
    package var networkChanges: [(name: String, change: NetworkChange)] = []
    package var volumes: [PlannedVolume] = []
    package var volumeChanges: [PlannedVolume] = []
    package var machines: [MachineRequest] = []
    package var services: [(name: String, settings: ServiceSettings, template: MachineRequest)] = []
    package var outcomes: [Outcome] = []
    /// Of `vm`, `service` and `network`.
    package var deletedKinds: Set<String> = []

    package init() {}
}
