package import CoveyModel

/// A VM's run in a shared kernel, as the guest knows it.
package struct GuestMember: Hashable, Sendable {
    /// The name of the member that has booted the kernel.
    package static let first = "first"

    /// Names its cgroup and its channel. Unless it has booted the kernel, it is also the serial of its root disk.
    package var name: String
    /// What its processes may use.
    package var memory: ByteCount
    package var milliCPUs: Int64
    /// The serials of its other disks.
    package var disks: [String] = []
    package var interfaces: [MACAddress] = []
    /// The names of the members whose namespaces it joins.
    package var network, ipc, pid: String?

    package init(name: String, memory: ByteCount, milliCPUs: Int64) {
        self.name = name
        self.memory = memory
        self.milliCPUs = milliCPUs
    }

    init(_ fields: FieldReader) throws(FrameFault) {
        name = try fields.required(1)
        memory = ByteCount(try fields.signed(2) ?? 0)
        milliCPUs = try fields.signed(3) ?? 0
        disks = fields.texts(4)
        interfaces = fields.macs(5)
        network = fields.text(6)
        ipc = fields.text(7)
        pid = fields.text(8)
    }

    func encode(_ out: inout FieldWriter) {
        out.put(1, name)
        out.put(2, signed: memory.bytes)
        out.put(3, signed: milliCPUs)
        for disk in disks { out.put(4, disk) }
        for mac in interfaces { out.put(5, mac.bytes) }
        out.put(6, network)
        out.put(7, ipc)
        out.put(8, pid)
    }
}

extension FieldReader {
    func macs(_ tag: UInt8) -> [MACAddress] {
        list(tag).map { MACAddress(bits: $0.prefix(6).reduce(0) { $0 << 8 | UInt64($1) }) }
    }

    func requiredMessage(_ tag: UInt8) throws(FrameFault) -> FieldReader {
        guard let inner = try message(tag) else { throw FrameFault("a message lacks field \(tag)") }
        return inner
    }
}
