internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// A file of its own with the memory of a machine that shares a template's.
struct MemoryCopy: Sendable {
    /// The file.
    let memory: SharedDescriptor
    private let source: GuestMemory

    /// Makes it, with what the template holds; pages of zeros are left out. The machine may run meanwhile: nobody changes
    /// that. Blocks. Errors: ``ErrorCode/exhausted`` where the host has no room for it.
    init(of source: GuestMemory, process: Int32, _ cancellation: Cancellation) throws {
        let (usage, shared) = (ProcessUsage(pid: process), ProcessUsage.sharedMemory(pid: process))
        let own = (usage?.residentMemory.bytes ?? 0) - (shared?.bytes ?? 0)
        let held = try FileFacts(descriptor: source.file.raw).allocated
        try MemoryLeft.check(for: ByteCount(min(Int64(source.size), held + max(own, 0))))
        let name = "covey-template"
        let memory = SharedDescriptor(
            FileDescriptor(owning: try check("memfd_create", name) { covey_guest_memory(name, Int64(source.size)) }))
        (self.memory, self.source) = (memory, source)
        var writer = PageWriter(memory, size: source.size)
        try source.readFile(cancellation) { bytes, place in
            for start in stride(from: 0, to: bytes.count, by: GuestMemory.pageSize) {
                let page = bytes[start..<start + GuestMemory.pageSize]
                if !page.isZero { try writer.put(page, at: UInt64(place + start)) }
            }
        }
        try writer.flush()
    }

    /// Takes what the machine has changed, whose CPUs stand still. Blocks.
    func takeChanges(_ cancellation: Cancellation) throws {
        var writer = PageWriter(memory, size: source.size)
        try source.readChanges(cancellation) { try writer.put($0, at: UInt64($1)) }
        try writer.flush()
    }
}
