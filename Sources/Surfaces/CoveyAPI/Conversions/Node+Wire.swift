package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_Node {
    /// The message of a node.
    package init(_ model: Node) {
        self.init()
        metadata = Covey_V1_Metadata(model.metadata)
        status.instance = model.status.instance.description
        status.architecture = model.status.architecture.wire
        status.kernelRelease = model.status.kernelRelease
        status.cpus = Int64(model.status.cpus)
        status.memoryBytes = model.status.memory.bytes
        status.version = model.status.version
        status.drivers = model.status.drivers.map { facts in
            .with {
                $0.driver = facts.driver.wire
                $0.available = facts.available
                if let reason = facts.reason { $0.reason = reason }
                if let version = facts.version { $0.version = version }
                $0.accelerators = facts.accelerators.map(\.wire)
                $0.live = facts.live.map(\.wire)
                $0.forks = facts.forks
                $0.givesMemoryBack = facts.givesMemoryBack
            }
        }
        status.disks = model.status.disks.map { facts in
            .with {
                $0.strategy = facts.strategy.wire
                $0.available = facts.available
                if let reason = facts.reason { $0.reason = reason }
                $0.chosen = facts.chosen
            }
        }
        status.conditions = model.status.conditions.map { Covey_V1_Condition($0) }
        if let boot = model.status.bootID { status.bootID = boot }
        if let size = model.status.disk { status.diskBytes = size.bytes }
        if let value = model.status.hasNetworks { status.hasNetworks_p = value }
        if let address = model.status.address { status.address = Covey_V1_NodeAddress(address) }
        if let amount = model.status.reserved { status.reserved = Covey_V1_Resources(amount) }
        if let count = model.status.machines { status.machines = Int64(count) }
        status.voter = model.status.voter
        status.features = model.status.features
        if let address = model.status.httpAddress { status.httpAddress = Covey_V1_NodeAddress(address) }
        if let endpoint = model.status.etcd { status.etcd = endpoint }
        if let version = model.status.etcdVersion { status.etcdVersion = version }
        spec = Covey_V1_NodeSpec(model.spec)
    }
}

extension DriverFacts {
    /// The value of a message.
    package init(_ message: Covey_V1_DriverFacts) throws(CoveyError) {
        self.init(
            driver: try DriverName(wire: message.driver, "driver"), available: message.available,
            reason: message.hasReason ? message.reason : nil, version: message.hasVersion ? message.version : nil,
            accelerators: try message.accelerators.converted { accelerator throws(CoveyError) in
                try Accelerator(wire: accelerator, "accelerator")
            },
            live: try message.live.converted { change throws(CoveyError) in try LiveChange(wire: change, "live") },
            forks: message.forks, givesMemoryBack: message.givesMemoryBack)
    }
}

extension Node {
    /// The value of a message.
    package init(_ message: Covey_V1_Node) throws(CoveyError) {
        guard let instance = InstanceID(message.status.instance) else {
            throw CoveyError(.invalid, "status.instance \"\(message.status.instance)\" is not a valid instance id")
        }
        self.init(
            metadata: try Metadata(message.metadata),
            status: NodeStatus(
                instance: instance,
                architecture: try Architecture(wire: message.status.architecture, "status.architecture"),
                kernelRelease: message.status.kernelRelease, cpus: try Int(wire: message.status.cpus, "status.cpus"),
                memory: ByteCount(message.status.memoryBytes), version: message.status.version,
                drivers: try message.status.drivers.converted { facts throws(CoveyError) in try DriverFacts(facts) },
                disks: try message.status.disks.converted { facts throws(CoveyError) in
                    DiskStrategyFacts(
                        strategy: try DiskStrategy(wire: facts.strategy, "strategy"), available: facts.available,
                        reason: facts.hasReason ? facts.reason : nil, chosen: facts.chosen)
                },
                conditions: try message.status.conditions.converted { condition throws(CoveyError) in
                    try Condition(condition)
                }))
        if message.status.hasBootID { status.bootID = message.status.bootID }
        if message.status.hasDiskBytes { status.disk = ByteCount(message.status.diskBytes) }
        if message.status.hasHasNetworks_p { status.hasNetworks = message.status.hasNetworks_p }
        if message.status.hasAddress { status.address = try NodeAddress(message.status.address) }
        if message.status.hasReserved { status.reserved = try Resources(message.status.reserved) }
        if message.status.hasMachines { status.machines = try Int(wire: message.status.machines, "status.machines") }
        status.voter = message.status.voter
        status.features = message.status.features
        if message.status.hasHTTPAddress { status.httpAddress = try NodeAddress(message.status.httpAddress) }
        if message.status.hasEtcd { status.etcd = message.status.etcd }
        if message.status.hasEtcdVersion { status.etcdVersion = message.status.etcdVersion }
        spec = NodeSpec(message.spec)
    }
}

extension Covey_V1_Leak {
    /// The message of a leak.
    package init(_ model: Leak) {
        self.init()
        id = model.id
        kind = model.kind
        name = model.name
        reason = model.reason
        if let value = model.resource { resource = value }
        if let value = model.tenant { tenant = value }
        if let value = model.modifiedAt { modifiedAt = Google_Protobuf_Timestamp(value) }
        if let value = model.size { sizeBytes = value.bytes }
        if let value = model.expiresAt { expiresAt = Google_Protobuf_Timestamp(value) }
        if let value = model.node { node = value }
        if let value = model.stack { stack = value }
        redundant = model.redundant
    }
}

extension Leak {
    /// The value of a message.
    package init(_ message: Covey_V1_Leak) {
        self.init(id: message.id, kind: message.kind, name: message.name, reason: message.reason)
        if message.hasResource { resource = message.resource }
        if message.hasTenant { tenant = message.tenant }
        if message.hasModifiedAt { modifiedAt = try? Timestamp(message.modifiedAt) }
        if message.hasExpiresAt { expiresAt = try? Timestamp(message.expiresAt) }
        if message.hasNode { node = message.node }
        if message.hasSizeBytes { size = ByteCount(message.sizeBytes) }
        if message.hasStack { stack = message.stack }
        redundant = message.redundant
    }
}

extension Covey_V1_VersionResponse {
    /// The message of a version.
    package init(_ model: DaemonVersion) {
        self.init()
        version = model.version
        if let commit = model.commit { self.commit = commit }
        instance = model.instance
        if let root = model.root { self.root = root }
    }
}

extension DaemonVersion {
    /// The value of a message.
    package init(_ message: Covey_V1_VersionResponse) {
        self.init(
            version: message.version, commit: message.commit.isEmpty ? nil : message.commit,
            instance: message.instance, root: message.hasRoot ? message.root : nil)
    }
}
