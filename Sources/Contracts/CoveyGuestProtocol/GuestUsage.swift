package import CoveyModel

/// What a guest uses of what it has.
package struct GuestUsage: Hashable, Sendable {
    /// Memory that its kernel has.
    package var memory: ByteCount
    /// Memory that programs can have without anything being swapped.
    package var available: ByteCount
    /// Programs that ran or wanted to, averaged over a minute.
    package var load: Double
    /// Bytes of the page cache, and of the root file system. Older agents report none.
    package var cached: Int64?
    package var diskTotal: Int64?
    package var diskUsed: Int64?
    /// The time that its CPUs have worked since the boot, and that health probes have taken. Older agents report none.
    package var busyMilliseconds: Int64?
    package var probeMilliseconds: Int64?

    /// Nil for an older agent.
    package var sample: GuestSample? {
        guard let cached, let diskTotal, let diskUsed else { return nil }
        var sample = GuestSample()
        (sample.memoryTotal, sample.memoryUsed) = (memory.bytes, memory.bytes - available.bytes)
        (sample.memoryCached, sample.diskTotal, sample.diskUsed) = (cached, diskTotal, diskUsed)
        return sample
    }

    /// Makes one.
    package init(memory: ByteCount, available: ByteCount, load: Double) {
        self.memory = memory
        self.available = available
        self.load = load
    }
}

extension GuestUsage {
    func encode(_ out: inout FieldWriter) {
        out.put(1, UInt64(clamping: memory.bytes))
        out.put(2, UInt64(clamping: available.bytes))
        // Hundredths, as the kernel says it.
        out.put(3, UInt64(clamping: Int64((load * 100).rounded())))
        out.put(4, signed: cached)
        out.put(5, signed: diskTotal)
        out.put(6, signed: diskUsed)
        out.put(7, signed: busyMilliseconds)
        out.put(8, signed: probeMilliseconds)
    }

    init(_ fields: FieldReader) throws(FrameFault) {
        self.init(
            memory: ByteCount(try fields.number(1, as: Int64.self) ?? 0),
            available: ByteCount(try fields.number(2, as: Int64.self) ?? 0),
            load: Double(try fields.number(3, as: UInt32.self) ?? 0) / 100)
        (cached, diskTotal, diskUsed) = (try fields.signed(4), try fields.signed(5), try fields.signed(6))
        busyMilliseconds = try fields.signed(7)
        probeMilliseconds = try fields.signed(8)
    }
}

extension ListeningPort {
    /// So many a guest lists at most.
    package static let mostInGuest = 1024

    func encode(_ out: inout FieldWriter) {
        out.put(1, UInt64(transport == .tcp ? 1 : 2))
        out.put(2, address)
        out.put(3, UInt64(port))
        out.put(4, program)
        out.put(5, signed: pid.map(Int64.init))
        out.put(6, signed: connections.map(Int64.init))
    }

    init(_ fields: FieldReader) throws(FrameFault) {
        let transport: TransportProtocol
        switch try fields.number(1) {
        case 1: transport = .tcp
        case 2: transport = .udp
        case let kind: throw FrameFault("a port with unknown transport \(kind ?? 0)")
        }
        guard let port = try fields.number(3, as: UInt16.self) else { throw FrameFault("a port without a number") }
        self.init(
            transport: transport, address: try fields.address(2), port: port, program: fields.plainText(4),
            pid: try fields.signed32(5))
        connections = try fields.signed32(6).map(Int.init)
    }
}
