internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// Copies the volumes that a container reads and cannot join the writers of, as they are at one instant.
struct ReaderCopies: Sendable {
    let copies: DiskCopies
    /// The reader.
    let id: MachineID

    private var node: NodeContext { copies.node }
    private var directory: String { "\(node.layout.folder(id))/volume-copies" }

    func path(of volume: VolumeID) -> String { "\(directory)/\(volume)" }

    /// Returns the instant.
    ///
    /// - Parameter writers: For each volume, a running VM whose VMM has it open.
    func make(_ writers: [VolumeID: MachineID]) async throws -> Timestamp {
        let drafts = Dictionary(Set(writers.values).map { ($0, copies.newDirectory(for: $0)) }) { first, _ in first }
        let paths = writers.reduce(into: [VolumeID: String]()) { $0[$1.key] = "\(drafts[$1.value] ?? "")/\($1.key)" }
        let undo = UndoList()
        for draft in drafts.values { undo.add { try await copies.remove(draft) } }
        let instant: Timestamp
        do {
            try await node.pool.run { for path in drafts.values + [directory] { try makeFolder(path) } }
            try await copies.idle.requireRoom(for: [], and: Array(writers.keys), in: node.layout.diskCopies)
            instant = try await copies.turns.run(all: Set(drafts.keys)) { try await copy(from: writers, to: paths) }
            try await node.pool.run {
                for (volume, draft) in paths { try check("rename", draft) { rename(draft, path(of: volume)) } }
            }
        } catch {
            _ = await undo.run()
            throw error
        }
        _ = await undo.run()
        return instant
    }

    /// Idempotent.
    func remove() async throws {
        if fileExists(directory) { try await node.pool.run { @Sendable () throws in try removeTree(directory) } }
    }

    private func copy(from writers: [VolumeID: MachineID], to paths: [VolumeID: String]) async throws -> Timestamp {
        var work: GroupPause.Work = []
        defer { for (guest, _) in work { guest.lease.release() } }
        for writer in Set(writers.values).sorted() {
            guard let guest = try await copies.claim(writer) else {
                throw CoveyError(.unavailable, "a VM whose volume it reads is busy", remedy: "try again")
            }
            work.append((guest, try await copies.plan(root: nil, volumes: paths.filter { writers[$0.key] == writer })))
        }
        return try await GroupPause(copies: copies) { _ in }.copy(work) {}
    }
}
