internal import CoveyModel

/// A machine that was checked and not made, as it is printed: without what only one that is there has.
struct PlannedMachine: Encodable {
    /// Whose it is, and what it is called.
    struct Identity: Encodable {
        let name: String
        let tenant: String
        let labels: [String: String]
    }

    let metadata: Identity
    let spec: MachineSpec
    /// Each node's verdict; nil if the VM would not go through the scheduler.
    let nodes: [NodeVerdict]?

    init(_ machine: VirtualMachine, nodes: [NodeVerdict] = []) {
        self.nodes = nodes.isEmpty ? nil : nodes
        metadata = Identity(
            name: machine.metadata.name, tenant: machine.metadata.tenant, labels: machine.metadata.labels)
        spec = machine.spec
    }

    /// Prints it, and says on standard error where its image is still to come.
    func show(_ global: GlobalOptions) throws {
        try global.printed.object(self, name: metadata.name)
        if spec.imageID == nil, !global.quiet {
            Standard.error("covey: image \(spec.image) is not present and would be pulled or built first\n")
        }
        if nodes?.contains(where: \.chosen) == false, !global.quiet {
            Standard.error("covey: no node can run vm \(metadata.name) now, so it would be pending\n")
        }
    }
}
