internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc
internal import Synchronization

/// The memory of snapshots and boot templates, for as long as a run holds it: the next start shares it. A new daemon
/// loads it again, because a VMM that was asked for it could return anything.
final class SharedMemories: Sendable {
    private struct Held {
        weak var memory: SharedDescriptor?
    }

    private let node: NodeContext
    private let drivers: Drivers
    private let held = Mutex<[TemplateID: Held]>([:])
    private let turns = Turns<TemplateID>()

    init(_ node: NodeContext, drivers: Drivers) {
        self.node = node
        self.drivers = drivers
    }

    private subscript(_ template: TemplateID) -> SharedDescriptor? {
        get { held.withLock { $0[template]?.memory } }
        set {
            held.withLock { held in
                held = held.filter { $0.value.memory != nil }
                held[template] = newValue.map { Held(memory: $0) }
            }
        }
    }

    /// Loads saved memory unless it is loaded, and writes its device state beside it. Nil if the driver cannot share it.
    /// Errors: those of `verify`, which may block; ``ErrorCode/exhausted``.
    func load(
        _ template: TemplateID, _ kept: KeptMemory, size: ByteCount, room: ByteCount, driver: DriverName,
        verify: @escaping @Sendable (Cancellation) throws -> Void = { _ in }
    ) async throws -> SharedDescriptor? {
        guard let driver = try drivers.named(driver) as? any SharingVMMDriver else { return nil }
        return try await turns.run(template) {
            if let memory = self[template] { return memory }
            let temporary = "\(kept.devices).new"
            let (state, devices) = try await node.pool.run { cancellation in
                try verify(cancellation)
                try removeFile(temporary)
                return (
                    SharedDescriptor(try openFile(kept.state, .readOnly)),
                    SharedDescriptor(try openFile(temporary, [.readWrite, .create, .exclusive]))
                )
            }
            guard let memory = try await driver.makeTemplate(of: state, memory: size, room: room, devices: devices)
            else {
                return nil
            }
            try await node.pool.run { _ = try check("rename", kept.devices) { rename(temporary, kept.devices) } }
            self[template] = memory
            return memory
        }
    }
}
