package import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import Glibc
internal import Synchronization

/// Keeps the memory of templates on a simulated host, over daemons.
package struct SimulatedMemories: MemoryKeeper {
    private let host: SimulatedHost

    /// A keeper on a host.
    package init(_ host: SimulatedHost) { self.host = host }

    package func keep(_ memory: SharedDescriptor, as template: TemplateID) async throws {
        try host.check("memory")
        let number = try host.number(in: memory)
        host.change { $0.memories[template] = number }
    }

    package func memory(of template: TemplateID) async throws -> SharedDescriptor? {
        try host.state.withLock { $0.memories[template] }.map { try host.memory($0) }
    }

    package func drop(_ template: TemplateID) async throws { host.change { $0.memories[template] = nil } }

    package func templates() async throws -> [TemplateID] { host.state.withLock { $0.memories.keys.sorted() } }
}

extension SimulatedHost {
    /// The templates whose memory is kept.
    package var keptTemplates: [TemplateID] { state.withLock { $0.memories.keys.sorted() } }

    /// Memory that holds the number of a guest.
    func memory(_ number: Int) throws -> SharedDescriptor {
        let path = "/tmp/covey-memory-\(UInt64.random(in: .min ... .max))"
        let memory = try openFile(path, [.readWrite, .create, .exclusive])
        try removeFile(path)
        try writeAll(memory.raw, Array("\(number)".utf8))
        return SharedDescriptor(memory)
    }

    /// The number of the guest that memory holds.
    func number(in memory: SharedDescriptor) throws -> Int? {
        try CoveySystem.check("lseek", "guest") { Int32(clamping: lseek(memory.raw, 0, SEEK_SET)) }
        return Int(String(decoding: try readSome(memory.raw, limit: 64) ?? [], as: UTF8.self))
    }
}
