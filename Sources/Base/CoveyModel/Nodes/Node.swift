/// A host that runs machines.
package struct Node: Hashable, Codable, Sendable {
    /// Id and name; the name is the host's.
    package var metadata: Metadata<Node>
    /// What the operator has set.
    package var spec = NodeSpec()
    /// What the host is and can do.
    package var status: NodeStatus

    /// Puts the parts together.
    package init(metadata: Metadata<Node>, status: NodeStatus) {
        self.metadata = metadata
        self.status = status
    }
}

/// What a driver found on the host.
package struct DriverFacts: Hashable, Codable, Sendable {
    /// The driver.
    package var driver: DriverName
    /// Whether it can run machines.
    package var available: Bool
    /// Why not, or why not faster.
    package var reason: String?
    /// The VMM's version.
    package var version: String?
    /// The accelerators that work.
    package var accelerators: [Accelerator]
    /// What it changes of a machine that runs.
    @EmptyWhenAbsent package var live: [LiveChange]
    /// Whether machines of it that run can be forked.
    @FalseWhenAbsent package var forks: Bool
    /// Whether its machines give back memory that they do not use.
    @FalseWhenAbsent package var givesMemoryBack: Bool

    /// Makes facts.
    package init(
        driver: DriverName, available: Bool, reason: String? = nil, version: String? = nil,
        accelerators: [Accelerator] = [], live: [LiveChange] = [], forks: Bool = false,
        givesMemoryBack: Bool = false
    ) {
        self.driver = driver
        self.available = available
        self.reason = reason
        self.version = version
        self.accelerators = accelerators
        _live = EmptyWhenAbsent(wrappedValue: live)
        _forks = FalseWhenAbsent(wrappedValue: forks)
        _givesMemoryBack = FalseWhenAbsent(wrappedValue: givesMemoryBack)
    }
}

/// What was seen of a node.
package struct NodeStatus: Hashable, Codable, Sendable {
    /// The daemon root's instance.
    package var instance: InstanceID
    /// The CPU architecture.
    package var architecture: Architecture
    /// The host's kernel release.
    package var kernelRelease: String
    /// CPUs online.
    package var cpus: Int
    /// Memory in all.
    package var memory: ByteCount
    /// Covey's version there.
    package var version: String
    /// What the drivers found.
    package var drivers: [DriverFacts]
    /// What came of trying each way to make root disks.
    @EmptyWhenAbsent package var disks: [DiskStrategyFacts]
    /// What is to be said of it: limits that cannot be set, records set aside.
    package var conditions: [Condition]
    /// The host's boot in which the daemon was started last, as the kernel names it; nil where an older one was.
    package var bootID: String?
    /// The size of the file system that holds its VMs' disks.
    package var disk: ByteCount?
    /// Whether its VMs can have networks; nil if an older daemon did not say.
    package var hasNetworks: Bool?
    /// Where other nodes reach it; nil outside a cluster.
    package var address: NodeAddress?
    /// Whether it acts as a voter: it has the CA's key, and its etcd member, if any, votes.
    @FalseWhenAbsent package var voter = false
    /// The client endpoint of its etcd member.
    package var etcd: String?
    /// The version of its etcd binary when the daemon started; nil if it has none, or did not say.
    package var etcdVersion: String?
    /// Where it serves HTTP; nil is nowhere.
    package var httpAddress: NodeAddress?
    /// The names of its ``ClusterFeature``s, which may include ones that this version does not know.
    @EmptyWhenAbsent package var features: [String] = []
    /// The sum of its VMs' reservations. The server adds it; it is not stored.
    package var reserved: Resources?
    /// The number of VMs that are bound to it. The server adds it; it is not stored.
    package var machines: Int?

    /// Makes a status.
    package init(
        instance: InstanceID, architecture: Architecture, kernelRelease: String, cpus: Int, memory: ByteCount,
        version: String, drivers: [DriverFacts] = [], disks: [DiskStrategyFacts] = [], conditions: [Condition] = []
    ) {
        self.instance = instance
        self.architecture = architecture
        self.kernelRelease = kernelRelease
        self.cpus = cpus
        self.memory = memory
        self.version = version
        self.drivers = drivers
        _disks = EmptyWhenAbsent(wrappedValue: disks)
        self.conditions = conditions
    }
}
