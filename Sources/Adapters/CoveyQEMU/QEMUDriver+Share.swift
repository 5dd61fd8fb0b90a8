internal import CCovey
package import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import Glibc

extension QEMUDriver: SharingVMMDriver {
    package func makeTemplate(
        of state: SharedDescriptor, memory size: ByteCount, room: ByteCount, devices: SharedDescriptor
    ) async throws -> SharedDescriptor? {
        try await pool.run { try SavedMemory.share(state, size, room: room, devices: devices, $0) }
    }
}

extension SavedMemory {
    /// Makes memory of a state that anybody can map, and nobody can change. Blocks. Nil if the state is not understood,
    /// or if the host could not hold both the template and a VM that changes all of it.
    fileprivate static func share(
        _ state: SharedDescriptor, _ size: ByteCount, room: ByteCount, devices: SharedDescriptor,
        _ cancellation: Cancellation
    ) throws -> SharedDescriptor? {
        if let left = try MemoryLeft.bytes(), left < ByteCount(size.bytes - room.bytes).costWithTemplate { return nil }
        let name = "covey-template"
        let memory = SharedDescriptor(
            FileDescriptor(owning: try check("memfd_create", name) { covey_guest_memory(name, size.bytes) }))
        guard try split(state, memory: memory, devices: devices, cancellation) else { return nil }
        try memory.seal(name)
        return memory
    }
}

extension SharedDescriptor {
    /// Lets every VMM open memory, and none change it. Blocks.
    func seal(_ name: String) throws {
        try check("fcntl F_ADD_SEALS", name) { covey_seal_memory(raw) }
        try check("fchmod", name) { fchmod(raw, 0o666) }
    }
}

extension QEMUDriver: BootTemplateVMMDriver {}
