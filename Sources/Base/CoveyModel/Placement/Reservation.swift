/// What a VM holds of its node, with all that the scheduler needs to know about a placed VM.
package struct Reservation: Hashable, Codable, Sendable {
    /// The VM.
    package var machine: MachineID
    /// Its tenant, which scopes its groups.
    package var tenant: String
    /// Its disks, and its CPUs and memory unless it is stopped.
    package var resources: Resources
    /// Its image, which its node therefore has.
    package var image: ImageID?
    /// Its priority and groups; nil is the defaults.
    package var placement: Placement?
    /// Whether it has been preempted, and is about to release its CPUs and memory.
    @FalseWhenAbsent package var isEvicted = false

    /// Creates a reservation.
    package init(
        machine: MachineID, tenant: String, resources: Resources, image: ImageID? = nil, placement: Placement? = nil
    ) {
        self.machine = machine
        self.tenant = tenant
        self.resources = resources
        self.image = image
        self.placement = placement
    }

    /// The reservation that a VM needs.
    package init(_ machine: VirtualMachine, isRunning: Bool) {
        self.init(
            machine: machine.metadata.id, tenant: machine.metadata.tenant,
            resources: Resources(machine.spec, isRunning: isRunning), image: machine.spec.imageID,
            placement: machine.spec.placement)
    }

    /// Whether it includes CPUs and memory.
    package var isRunning: Bool { resources.cpus > 0 }
    /// Its priority.
    package var priority: Int { placement?.priority ?? 0 }
}

/// A VM that waits for a node, or for capacity on the node that has its disk.
package struct Demand: Hashable, Sendable {
    /// The reservation that it needs.
    package var reservation: Reservation
    /// The node that has its disk already; only CPUs and memory are missing then.
    package var boundTo: NodeID?
    /// What its node must be able to run.
    package var requirements = Requirements()
    /// Nodes that it must be on, each with the reason that the other nodes get. Two different ones exclude all.
    package var pins: [NodeID: String] = [:]
    /// Nodes that it cannot be on, with the reason.
    package var excluded: [NodeID: String] = [:]
    /// The node that built its image.
    package var imageOwner: NodeID?

    /// Host features that a VM needs.
    package struct Requirements: Hashable, Sendable {
        /// The driver; nil is the node's default.
        package var driver: DriverName?
        /// Whether Firecracker will do instead.
        package var acceptsFirecracker = false
        /// The accelerator.
        package var accel = Accelerator.auto
        /// Its image's architecture; nil if it is not known yet.
        package var architecture: Architecture?
        /// Whether it has a network interface.
        package var needsNetwork = false
        /// The host must have at least this many CPUs, however much it overcommits.
        package var cpus = 0
        /// The host must have at least this much memory.
        package var memory = ByteCount(0)

        /// No requirements.
        package init() {}
    }

    /// A demand without constraints beyond the reservation's.
    package init(_ reservation: Reservation) { self.reservation = reservation }
}

/// The nodes and their reservations, as the scheduler sees them.
package struct ClusterView: Sendable {
    /// A node with its VMs.
    package struct Member: Sendable {
        /// The node.
        package var node: Node
        /// Whether its daemon sends heartbeats.
        package var isPresent: Bool
        /// The reservations of its VMs.
        package var reservations: [Reservation]

        /// Puts the parts together.
        package init(node: Node, isPresent: Bool = true, reservations: [Reservation] = []) {
            self.node = node
            self.isPresent = isPresent
            self.reservations = reservations
        }

        /// The sum of its reservations.
        package var reserved: Resources { reservations.reduce(.zero) { $0 + $1.resources } }
    }

    /// The nodes. Their order breaks ties.
    package var members: [Member]
    /// How many VMs a tenant may have on one node, by its name.
    package var vmsPerNode: [String: Int64] = [:]

    /// Creates a view.
    package init(members: [Member]) { self.members = members }
}

/// Whether a node can take a VM.
package struct NodeVerdict: Hashable, Codable, Sendable {
    /// The node's name.
    package var node: String
    /// Why it cannot; nil if it can.
    package var reason: String?
    /// Whether the scheduler would choose it.
    @FalseWhenAbsent package var chosen = false

    /// Creates a verdict.
    package init(node: String, reason: String?, chosen: Bool = false) {
        self.node = node
        self.reason = reason
        self.chosen = chosen
    }
}

extension Condition {
    /// The reason of ``scheduled`` from a preemption until the VM has stopped.
    package static let preempted = "Preempted"
    /// The reason of `Ready` while a VM's node sends no heartbeats.
    package static let nodeSilent = "NodeSilent"
}

extension VirtualMachine {
    /// Its node. Errors: ``ErrorCode/conflict`` if it has none yet.
    package func boundNode() throws(CoveyError) -> NodeID {
        if let node = status.node { return node }
        throw CoveyError(
            .conflict, "vm \(metadata.name) has not been placed on a node yet",
            remedy: "see why: covey vm explain \(metadata.name)", resource: ResourceReference("vm", metadata.name))
    }
}

extension MachineStatus {
    /// Why it waits for the scheduler, or is being preempted; nil otherwise.
    package var unscheduled: Condition? { conditions.first { $0.type == .scheduled && $0.state == .no } }
}

extension [NodeVerdict] {
    /// The reasons of the first three nodes that have one.
    package var summary: String {
        let reasons = compactMap { verdict in verdict.reason.map { "\(verdict.node): \($0)" } }
        let more = reasons.count > 3 ? ["and \(reasons.count - 3) more nodes"] : []
        return (reasons.prefix(3) + more).joined(separator: "; ")
    }
}
