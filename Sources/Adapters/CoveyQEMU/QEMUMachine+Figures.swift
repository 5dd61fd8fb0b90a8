internal import CCovey
internal import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import Glibc

extension QEMUMachine: MeasuredVMM {
    package func figures() async throws -> VMMFigures {
        let process = handle.process
        let (found, shared) = try await pool.run {
            (ProcessUsage(pid: process.pid), ProcessUsage.sharedMemory(pid: process.pid))
        }
        guard let usage = found, usage.startTime == process.startTime else {
            throw CoveyError(.notFound, "QEMU process \(process.pid) of \(handle.processName) is gone")
        }
        let template = try await template()
        let statistics = try await client.execute("query-blockstats")
        return VMMFigures(
            cpuTime: usage.cpuTime, residentMemory: usage.residentMemory,
            sharedMemory: template == nil ? ByteCount(0) : shared, template: template, disks: [DiskFigures](statistics))
    }

    /// The guest memory's file, as QEMU has it open.
    var memoryPath: String { "/proc/\(handle.process.pid)/fd/\(DescriptorNumbers.memory)" }

    package func template() async throws -> TemplateMemory? {
        let path = memoryPath
        return try await pool.run { () throws -> TemplateMemory? in
            let memory = try openFile(path, .readOnly)
            guard try check("fcntl F_GET_SEALS", path, { covey_memory_is_sealed(memory.raw) }) != 0 else { return nil }
            var facts = stat()
            try check("fstat", path) { fstat(memory.raw, &facts) }
            return TemplateMemory(number: UInt64(facts.st_ino), size: ByteCount(Int64(facts.st_blocks) * 512))
        }
    }
}

extension [DiskFigures] {
    /// Reads QEMU's answer to `query-blockstats`, in the order of the disks. Source: QEMU, qapi/block-core.json.
    init(_ statistics: JSONValue) {
        guard case .array(let devices) = statistics else {
            self = []
            return
        }
        self = devices.compactMap { device in
            guard let name = device["node-name"]?.text, let index = DiskFigures.index(ofNode: name),
                let numbers = device["stats"]
            else { return nil }
            func number(_ name: String) -> UInt64 { UInt64(clamping: numbers[name]?.whole ?? 0) }
            return DiskFigures(
                index: index, readBytes: number("rd_bytes"), readOperations: number("rd_operations"),
                writtenBytes: number("wr_bytes"), writeOperations: number("wr_operations"))
        }.sorted { $0.index < $1.index }
    }
}

extension DiskFigures {
    /// The number of the first place to plug disks into, behind those of the plan's other disks.
    private static let plugged = 1000

    /// The number of a node that is a disk; nil for any other one.
    fileprivate static func index(ofNode name: String) -> Int? {
        for (prefix, first) in [(QEMUCommandLine.diskNode, 0), (QEMUCommandLine.plugNode, plugged)]
        where name.hasPrefix(prefix) { return Int(name.dropFirst(prefix.count)).map { first + $0 } }
        return nil
    }
}
