internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc
internal import Synchronization

/// Memory of snapshots, as long as a run that began with one holds it: whoever begins next shares it. A daemon that was
/// replaced knows of none, and never asks a VMM for it, which could show anything.
final class SnapshotMemories: Sendable {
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

    /// The memory of a snapshot for one more that begins with it, with its devices beside it. Nil where the driver cannot
    /// share it. Errors: ``ErrorCode/corrupt`` where the snapshot is not what was written, ``ErrorCode/exhausted``.
    func shared(
        _ template: TemplateID, _ kept: KeptMemory, _ record: RunRecord
    ) async throws -> SharedDescriptor? {
        guard let driver = try drivers.named(record.driver) as? any SharingVMMDriver else { return nil }
        return try await turns.run(template) {
            if let memory = self[template] { return memory }
            let temporary = "\(kept.devices).new"
            let (state, devices) = try await node.pool.run { cancellation in
                _ = try kept.read(cancellation)
                try removeFile(temporary)
                return (
                    SharedDescriptor(try openFile(kept.state, .readOnly)),
                    SharedDescriptor(try openFile(temporary, [.readWrite, .create, .exclusive]))
                )
            }
            let size = record.spec.memory.bytes + (record.shape?.memoryPadding(under: record.accelerator).bytes ?? 0)
            guard
                let memory = try await driver.makeTemplate(of: state, memory: ByteCount(size), devices: devices)
            else { return nil }
            try await node.pool.run { _ = try check("rename", kept.devices) { rename(temporary, kept.devices) } }
            self[template] = memory
            return memory
        }
    }
}
