package import CoveyModel

extension VirtualMachine {
    /// The label of the VMs that the Docker API creates.
    package static let containerLabel = "covey.docker"

    /// Whether its user has named the only node that may run it.
    ///
    /// Docker's clients cannot, but release 0.2.0 stored the node that a container was created through in the same field.
    package var isPinned: Bool { spec.placement?.node != nil && metadata.labels[Self.containerLabel] == nil }

    /// The VM without a node that its user has not named.
    package var withoutImpliedNode: VirtualMachine {
        var machine = self
        if !isPinned { machine.spec.placement?.node = nil }
        return machine
    }
}
