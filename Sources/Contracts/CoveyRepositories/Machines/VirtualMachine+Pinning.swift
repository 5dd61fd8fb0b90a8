package import CoveyModel

extension VirtualMachine {
    /// The label of the VMs that the Docker API creates.
    package static let containerLabel = "covey.docker"

    /// Whether its user has named the only node that may run it.
    package var isPinned: Bool { spec.placement?.node != nil }
}
