/// An amount of a node's capacity.
package struct Resources: Hashable, Codable, Sendable, AdditiveArithmetic {
    /// Virtual CPUs.
    package var cpus: Int
    /// Guest memory.
    package var memory: ByteCount
    /// The full size of root and scratch disks, although they are sparse.
    package var disk: ByteCount

    /// Nothing.
    package static var zero: Resources { Resources(cpus: 0, memory: ByteCount(0), disk: ByteCount(0)) }
    /// More than any VMs can use, and small enough to add to.
    package static let unlimited = Resources(cpus: 1 << 60, memory: ByteCount(1 << 60), disk: ByteCount(1 << 60))

    /// Creates an amount.
    package init(cpus: Int, memory: ByteCount, disk: ByteCount) {
        self.cpus = cpus
        self.memory = memory
        self.disk = disk
    }

    /// What a VM needs. One that does not run needs only its disks.
    package init(_ spec: MachineSpec, isRunning: Bool) {
        let disk = (spec.disk ?? .defaultRootDisk).bytes + (spec.scratch?.size.bytes ?? 0)
        self.init(
            cpus: isRunning ? spec.cpus : 0, memory: isRunning ? spec.memory : ByteCount(0), disk: ByteCount(disk))
    }

    /// The part that stays reserved when a VM stops.
    package var diskOnly: Resources { Resources(cpus: 0, memory: ByteCount(0), disk: disk) }

    /// Whether this fits into what is free. A resource that it does not need may be overdrawn.
    package func fits(in free: Resources) -> Bool {
        (cpus <= 0 || cpus <= free.cpus) && (memory.bytes <= 0 || memory.bytes <= free.memory.bytes)
            && (disk.bytes <= 0 || disk.bytes <= free.disk.bytes)
    }

    /// What is missing for this to fit, for people; nil if it fits.
    package func shortage(in free: Resources) -> String? {
        if fits(in: free) { return nil }
        func size(_ amount: ByteCount) -> String { max(amount, ByteCount(0)).rounded }
        if cpus > max(free.cpus, 0) { return "not enough CPUs (needs \(cpus), \(max(free.cpus, 0)) free)" }
        if memory.bytes > max(free.memory.bytes, 0) {
            return "not enough memory (needs \(size(memory)), \(size(free.memory)) free)"
        }
        return "not enough disk (needs \(size(disk)), \(size(free.disk)) free)"
    }

    package static func + (a: Resources, b: Resources) -> Resources {
        Resources(
            cpus: a.cpus + b.cpus, memory: ByteCount(a.memory.bytes + b.memory.bytes),
            disk: ByteCount(a.disk.bytes + b.disk.bytes))
    }

    package static func - (a: Resources, b: Resources) -> Resources {
        Resources(
            cpus: a.cpus - b.cpus, memory: ByteCount(a.memory.bytes - b.memory.bytes),
            disk: ByteCount(a.disk.bytes - b.disk.bytes))
    }
}
