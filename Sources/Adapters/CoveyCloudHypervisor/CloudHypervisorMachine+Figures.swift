internal import CoveyModel
internal import CoveySystem
package import CoveyVMM

extension CloudHypervisorMachine: MeasuredVMM {
    package func figures() async throws -> VMMFigures {
        let process = handle.process
        let found = try await driver.pool.run { ProcessUsage(pid: process.pid) }
        guard let usage = found, usage.startTime == process.startTime else {
            throw CoveyError(.notFound, "cloud-hypervisor process \(process.pid) of \(handle.processName) is gone")
        }
        return VMMFigures(
            cpuTime: usage.cpuTime, residentMemory: usage.residentMemory, sharedMemory: ByteCount(0),
            disks: [DiskFigures](try await api.counters()))
    }
}

extension [DiskFigures] {
    /// Reads the counters of disks among those of all devices, in the order of the disks. The description leaves their
    /// names open. Source: Cloud Hypervisor, virtio-devices/src/block.rs (`counters`).
    init(_ counters: [String: [String: UInt64]]) {
        self = counters.compactMap { device, numbers in
            guard let index = VMConfiguration.index(of: device) else { return nil }
            func number(_ name: String) -> UInt64 { numbers[name] ?? 0 }
            return DiskFigures(
                index: index, readBytes: number("read_bytes"), readOperations: number("read_ops"),
                writtenBytes: number("write_bytes"), writeOperations: number("write_ops"))
        }.sorted { $0.index < $1.index }
    }
}

extension VMConfiguration {
    /// The number of a disk by its name, as ``DiskFigures/index`` counts; nil for any other device.
    fileprivate static func index(of device: String) -> Int? {
        for (prefix, first) in [("disk", 0), ("place", 1000)] where device.hasPrefix(prefix) {
            return Int(device.dropFirst(prefix.count)).map { first + $0 }
        }
        return nil
    }
}
