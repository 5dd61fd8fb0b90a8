internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import FoundationEssentials
internal import Glibc
internal import Synchronization

/// Receives replicas and migrating VMs, and removes the copies that are no longer needed.
final class IncomingCopies: Sendable {
    private let node: NodeContext
    private let machines: NodeMachines
    private let artifacts: LocalArtifacts
    private let drivers: Drivers
    private let turns = Turns<MachineID>()
    /// The copies that the last sweep found unneeded. A sender stores that it has a replica only after sending it.
    private let doomed = Mutex<Set<MachineID>>([])

    init(_ node: NodeContext, machines: NodeMachines, artifacts: LocalArtifacts, drivers: Drivers) {
        self.node = node
        self.machines = machines
        self.artifacts = artifacts
        self.drivers = drivers
    }

    /// Runs `body` while nothing else uses a VM's copy.
    func with<T: Sendable>(_ id: MachineID, _ body: (StoredCopy) async throws -> T) async throws -> T {
        try await turns.run(id) { try await body(StoredCopy(path: "\(node.layout.copies)/\(id)")) }
    }

    func prepare(for machine: MachineID, restoring run: [UInt8]?) async throws -> Bool {
        if let run { try await drivers.checkRestorable(try JSONDecoder().decode(RunRecord.self, from: Data(run))) }
        return try await artifacts.forBoot(of: try await machines.get(machine)) != nil
    }

    func receive(_ header: CopyHeader, from sender: NodeID, next: () async throws -> CopyPart?) async throws {
        try await with(header.machine) { copy in
            try await check(header, from: sender)
            if let base = header.base { try await node.pool.run { try copy.require(base) } }
            // The sender only asks whether its replica is still here.
            if header.base == header.id {
                while try await next() != nil {}
                return
            }
            do {
                try await node.pool.run {
                    try removeTree(copy.staging)
                    try makeFolder(copy.staging)
                }
                let manifest = try await stage(header, in: copy.staging, next)
                try await check(header, from: sender)
                try node.faults.reach("copy.staged")
                try await node.pool.run { try copy.commit(manifest) }
                doomed.withLock { _ = $0.remove(header.machine) }
            } catch {
                try await Task { try await node.pool.run { try removeTree(copy.staging) } }.value
                throw error
            }
        }
    }

    /// Removes the copies that this sweep and the last one found unneeded.
    func sweep() async throws {
        for name in try await node.pool.run({ [node] in try listStems(node.layout.copies) }) {
            guard let id = MachineID(name), !turns.isTaken(id) else { continue }
            try await with(id) { copy in
                let machine = try await ifFound { try await machines.get(id) }
                let holders = [machine?.status.node, machine?.status.replica?.node, machine?.pendingMigration?.target]
                let wasDoomed = doomed.withLock { $0.remove(id) != nil }
                // A daemon that died just after a live migration has left that one's staging directory.
                try await node.pool.run { try copy.live.remove() }
                guard !holders.contains(node.id) else { return }
                guard wasDoomed else { return doomed.withLock { _ = $0.insert(id) } }
                try await node.pool.run { try copy.remove() }
            }
        }
    }

    /// A node that has lost the VM, or a replica that is late, must not replace the copy that the VM starts from.
    private func check(_ header: CopyHeader, from sender: NodeID) async throws {
        let machine = try await machines.get(header.machine)
        guard machine.status.node == sender, sender != node.id, machine.pendingMigration?.id ?? header.id == header.id
        else { throw CoveyError(.conflict, "vm \(machine.metadata.name) is moving, or has moved") }
    }

    /// Writes a copy's files to a directory, and syncs them.
    func stage(
        _ header: CopyHeader, in directory: String, _ next: () async throws -> CopyPart?
    ) async throws -> StoredCopy.Manifest {
        var manifest = StoredCopy.Manifest(header: header)
        var current: SharedDescriptor?
        func sync() async throws {
            guard let file = current else { return }
            _ = try await node.pool.run { try CoveySystem.check("fsync", directory) { fsync(file.raw) } }
        }
        func note(_ offset: Int64, _ count: Int64) throws -> SharedDescriptor {
            guard let current, let last = manifest.files.indices.last, offset >= 0, count >= 0,
                offset <= manifest.files[last].size - count
            else { throw CoveyError(.corrupt, "the copy has data outside its files") }
            guard header.base != nil else { return current }
            let start =
                manifest.files[last].changed.last?.upperBound == offset
                ? manifest.files[last].changed.removeLast() : nil
            manifest.files[last].changed.append((start?.lowerBound ?? offset)..<offset + count)
            return current
        }
        while let part = try await next() {
            switch part {
            case .file(let name, let size):
                guard CopyName.isValid(name), size >= 0 else {
                    throw CoveyError(.corrupt, "the copy has an invalid file")
                }
                try await sync()
                current = try await node.pool.run {
                    let path = "\(directory)/\(name)"
                    try makeFolder(parentFolder(path))
                    let file = try openFile(path, [.writeOnly, .create, .exclusive, .noFollow])
                    try CoveySystem.check("ftruncate", path) { ftruncate(file.raw, off_t(size)) }
                    return SharedDescriptor(file)
                }
                manifest.files.append(.init(name: name, size: size))
            case .data(let offset, let bytes):
                let file = try note(offset, Int64(bytes.count))
                try await node.pool.run { try SparseFile.write(bytes, to: file.raw, at: offset) }
            case .zeros(let offset, let count): _ = try note(offset, count)
            case .end:
                try await sync()
                return manifest
            }
        }
        throw CoveyError(.unavailable, "the copy was interrupted")
    }
}
