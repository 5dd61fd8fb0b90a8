package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_NodeSpec {
    /// The message of a spec.
    package init(_ model: NodeSpec) {
        self.init()
        cordoned = model.cordoned
        voter = model.voter
        taints = model.taints
        if let ratio = model.overcommit?.cpu { overcommit.cpu = ratio }
        if let ratio = model.overcommit?.memory { overcommit.memory = ratio }
        if let ratio = model.overcommit?.disk { overcommit.disk = ratio }
    }
}

extension NodeSpec {
    /// The value of a message.
    package init(_ message: Covey_V1_NodeSpec) {
        self.init()
        cordoned = message.cordoned
        voter = message.voter
        taints = message.taints
        guard message.hasOvercommit else { return }
        let ratios = message.overcommit
        overcommit = Overcommit(
            cpu: ratios.hasCpu ? ratios.cpu : nil, memory: ratios.hasMemory ? ratios.memory : nil,
            disk: ratios.hasDisk ? ratios.disk : nil)
    }
}

extension Covey_V1_NodeAddress {
    /// The message of an address.
    package init(_ model: NodeAddress) {
        self.init()
        ip = model.ip.description
        port = UInt32(model.port)
    }
}

extension NodeAddress {
    /// The value of a message.
    package init(_ message: Covey_V1_NodeAddress) throws(CoveyError) {
        guard let ip = IPAddress(message.ip), let port = UInt16(exactly: message.port) else {
            throw CoveyError(.invalid, "\(message.ip) with port \(message.port) is not a valid node address")
        }
        self.init(ip: ip, port: port)
    }
}

extension Covey_V1_Resources {
    /// The message of an amount.
    package init(_ model: Resources) {
        self.init()
        cpus = Int64(model.cpus)
        memoryBytes = model.memory.bytes
        diskBytes = model.disk.bytes
    }
}

extension Resources {
    /// The value of a message.
    package init(_ message: Covey_V1_Resources) throws(CoveyError) {
        self.init(
            cpus: try Int(wire: message.cpus, "cpus"), memory: ByteCount(message.memoryBytes),
            disk: ByteCount(message.diskBytes))
    }
}

extension Covey_V1_UpdateNodeRequest {
    /// The message of a change.
    package init(_ model: NodeChange, of name: String) {
        self.init()
        self.name = name
        (labels, removedLabels) = (model.labels, model.removedLabels)
        (taints, removedTaints) = (model.taints, model.removedTaints)
        if let text = model.overcommit { overcommit = text }
        if let value = model.cordoned { cordoned = value }
    }
}

extension NodeChange {
    /// The value of a message.
    package init(_ message: Covey_V1_UpdateNodeRequest) {
        self.init()
        (labels, removedLabels) = (message.labels, message.removedLabels)
        (taints, removedTaints) = (message.taints, message.removedTaints)
        if message.hasOvercommit { overcommit = message.overcommit }
        if message.hasCordoned { cordoned = message.cordoned }
    }
}
