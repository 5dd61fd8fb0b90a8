internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Compares the node's data with the records after the store was restored or replaced. It precedes all other work.
struct StoreChange {
    let inventory: NodeInventory
    let disks: any MachineDiskStore
    let supervisor: any ProcessSupervisor
    let kernels: SharedKernels
    let outputs: TaskOutputs
    let replicas: ReplicaQuarantine

    private var node: NodeContext { inventory.node }
    private var repositories: Repositories { inventory.repositories }

    /// After the restore of a cluster it returns only when every node has reported, or has been given up.
    func apply() async throws {
        let hasWaited = try await awaitCorrection()
        let (current, ancestors) = try await repositories.store.lineage()
        let last = try await inventory.state().incarnation
        guard last != current else { return try await retainForgottenArtifacts() }
        if !ancestors.isEmpty, try await !repositories.nodes.isCluster() {
            try await repositories.restores.correct(try await inventory.items(), of: node.id)
        }
        let isSameLineage = hasWaited || last.map(ancestors.contains) == true
        if last != nil || hasWaited {
            for entry in try await inventory.entries(.vm) where entry.suffix.isEmpty { try await check(machine: entry) }
            for entry in try await inventory.entries(.volume) where entry.suffix.isEmpty {
                guard [.elsewhere, .outdated].contains(try await inventory.place(of: entry)) else { continue }
                _ = try await node.pool.run { try moveAside(entry.path) }
            }
        }
        if isSameLineage { for entry in try await inventory.entries(.replica) { try await check(replica: entry) } }
        if isSameLineage { try await quarantineUnknownVolumeCopies() }
        if isSameLineage { try await outputs.retainUnknown() }
        let unknown = try await unknownArtifacts(keepingSpares: isSameLineage)
        try await inventory.change { state in
            state.retained.formUnion(unknown)
            state.incarnation = current
        }
    }

    private func awaitCorrection() async throws -> Bool {
        let restores = repositories.restores
        guard try await restores.isPending() else { return false }
        let items = try await inventory.items()
        var logged: [Node] = []
        while true {
            try await restores.report(items, of: node.id)
            let missing = try await restores.finish()
            if missing.isEmpty { return true }
            if missing.count != logged.count {
                node.logger.notice("waiting after a restore", metadata: ["reason": "\(Restores.waiting(for: missing))"])
            }
            logged = missing
            try await node.clock.sleep(.milliseconds(500))
        }
    }

    /// Ends a VMM that would be a second instance or a second writer, and quarantines a superseded directory.
    private func check(machine entry: NodeInventory.Entry) async throws {
        guard let id = MachineID(entry.id) else { return }
        let note = try await node.pool.run { [node] in node.notes.read(.vm, entry.id) }
        switch try await inventory.place(of: entry) {
        case .elsewhere, .outdated:
            try await killVMMs(of: id, "its newest data is on another node", forgets: true)
            try await disks.release(at: node.layout.disk(id))
            _ = try await node.pool.run { try moveAside(entry.path) }
        case .unknown:
            for volume in note.mounts.compactMap(\.volumeID) {
                let data = NodeInventory.Entry(kind: .volume, id: "\(volume)", path: inventory.volumes.place(volume))
                guard try await inventory.place(of: data) != .unknown else { continue }
                try await killVMMs(of: id, "it has no record, and uses a volume that has one", forgets: true)
            }
        case .here:
            guard note.mountsSince > 0, let machine = try await readable(id),
                note.mountsSince > machine.metadata.generation, note.mounts != machine.spec.volumes
            else { return }
            try await killVMMs(of: id, "its volumes have changed since the backup", forgets: false)
        }
    }

    private func readable(_ id: MachineID) async throws -> VirtualMachine? {
        do { return try await repositories.machines.get(id) } catch let error as CoveyError
            where error.code == .corrupt || error.code == .notFound
        { return nil }
    }

    /// - Parameter forgets: Whether to clean up as well, because no worker will.
    private func killVMMs(of id: MachineID, _ reason: String, forgets: Bool) async throws {
        try await kernels.evict(id)
        let prefix = "vm-\(id)-"
        for process in try await supervisor.processes()
        where process.name.hasPrefix(prefix) && !kernels.holds(process: process.name) {
            if process.end == nil {
                node.logger.warning("killing a VM after a restore", metadata: ["vm": "\(id)", "reason": "\(reason)"])
                try await supervisor.kill(process.name)
                try await withWorkDeadline(RunCleanup.killLimit, "killing \(process.name)") { [supervisor] in
                    _ = try await supervisor.waitForExit(process.name)
                }
            }
            guard forgets, let run = Int64(process.name.dropFirst(prefix.count)) else { continue }
            try await supervisor.forget(process.name)
            try await node.pool.run { [layout = node.layout] in try removeTree(layout.runFolder(id, run)) }
        }
    }

    /// A replica may be all that is left of a VM, so it is quarantined instead of being swept.
    private func check(replica entry: NodeInventory.Entry) async throws {
        guard let id = MachineID(entry.id) else { return }
        if try await inventory.place(of: entry) != .unknown {
            guard let status = try await readable(id)?.status, let owner = status.node, status.replica?.node != node.id
            else { return }
            // The VM is moving here, and starts from this copy.
            if owner == node.id, status.move?.hasCopy == true { return }
            let isMissing = status.conditions.contains { $0.type == .diskMissing }
            guard try await !repositories.nodes.present().union([node.id]).contains(owner) || isMissing else { return }
        }
        try await replicas.take(StoredCopy(path: entry.path), of: id)
    }

    private func quarantineUnknownVolumeCopies() async throws {
        for key in try await replicas.volumes.list() {
            let entry = NodeInventory.Entry(kind: .volume, id: "\(key.volume)", path: "")
            guard try await inventory.place(of: entry) == .unknown else { continue }
            let note = try await node.pool.run { [node] in node.notes.read(.replica, key.name) }
            try await replicas.volumes.with(key) { try await replicas.takeVolumes(of: $0, note) }
        }
    }

    /// A node deletes the files of its own image or kernel before the record. If only the record is gone, the store
    /// has lost writes: SQLite silently drops its log from a damaged frame on.
    private func retainForgottenArtifacts() async throws {
        let images = try await repositories.images.list().items.map { "\($0.metadata.id)" }
        let kernels = try await repositories.kernels.list().items.map { "\($0.metadata.id)" }
        let trashed = try await inventory.imagesOfTrash().map(\.description)
        let known = try await inventory.state().retained.union(images + kernels + trashed)
        let entries = try await inventory.entries(.image) + inventory.entries(.kernel)
        for entry in entries where !known.contains(entry.id) {
            guard try await inventory.place(of: entry) == .unknown, try await isOwn(entry) else { continue }
            node.logger.warning(
                "the store is older than the disks: quarantined data without a record",
                metadata: ["kind": "\(entry.kind.rawValue)", "path": "\(entry.path)"])
            try await inventory.change { $0.retained.insert(entry.id) }
        }
    }

    /// Notes are written in the background. In a cluster, data without one is a copy that has only just arrived.
    private func isOwn(_ entry: NodeInventory.Entry) async throws -> Bool {
        let note = try await node.pool.run { [node] in node.notes.read(entry.kind, entry.id) }
        guard try await repositories.nodes.isCluster() else { return true }
        return (note.image?.status.node ?? note.kernel?.status.node) == node.id
    }

    /// - Parameter keepingSpares: False for a node that has joined or left a cluster. It drops its copies of other
    ///   nodes' images and kernels, and those that can be fetched again.
    private func unknownArtifacts(keepingSpares: Bool) async throws -> Set<String> {
        var unknown: Set<String> = []
        for entry in try await inventory.entries(.image) + inventory.entries(.kernel) {
            guard try await inventory.place(of: entry) == .unknown else { continue }
            let note = try await node.pool.run { [node] in node.notes.read(entry.kind, entry.id) }
            let owner = note.image?.status.node ?? note.kernel?.status.node ?? node.id
            let isSpare = owner != node.id || note.image?.spec.isRepeatable ?? note.kernel?.spec.isRepeatable ?? false
            if keepingSpares || !isSpare { unknown.insert(entry.id) }
        }
        return unknown
    }
}
