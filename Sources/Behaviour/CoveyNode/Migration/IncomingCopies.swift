internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import FoundationEssentials
internal import Glibc
internal import Synchronization

/// Receives replicas and migrating VMs.
final class IncomingCopies: Sendable {
    let volumes: VolumeCopies
    private let node: NodeContext
    private let machines: NodeMachines
    private let nodes: Nodes
    private let artifacts: LocalArtifacts
    private let drivers: Drivers
    private let templates: DefaultTemplates
    private let turns = Turns<MachineID>()
    private let arrivals = Mutex<Set<MachineID>>([])

    init(
        _ node: NodeContext, machines: NodeMachines, nodes: Nodes, artifacts: LocalArtifacts, drivers: Drivers,
        templates: DefaultTemplates, volumes: Volumes
    ) {
        self.volumes = VolumeCopies(node, records: volumes, machineTurns: turns)
        self.templates = templates
        self.nodes = nodes
        self.node = node
        self.machines = machines
        self.artifacts = artifacts
        self.drivers = drivers
    }

    /// Runs `body` while nothing else uses a VM's copy.
    func with<T: Sendable>(_ id: MachineID, _ body: (StoredCopy) async throws -> T) async throws -> T {
        try await turns.run(id) { try await body(StoredCopy(path: "\(node.layout.copies)/\(id)")) }
    }

    func isInUse(_ id: MachineID) -> Bool { turns.isTaken(id) }

    func prepare(for machine: MachineID, restoring run: [UInt8]?) async throws -> Bool {
        if let run { try await drivers.checkRestorable(try JSONDecoder().decode(RunRecord.self, from: Data(run))) }
        let record = try await machines.get(machine)
        guard let boot = try await artifacts.forBoot(of: record) else { return false }
        if record.spec.isHighlyAvailable, node.settings.bootTemplates > 0 {
            // Without a template, a failover boots the kernel.
            try? await templates.prepare(record.spec, of: record.metadata.tenant, kernel: boot.kernel)
        }
        return true
    }

    func receive(_ header: CopyHeader, from sender: NodeID, next: () async throws -> CopyPart?) async throws {
        if let key = VolumeCopies.Key(header) { return try await receive(volume: key, header, from: sender, next) }
        try await with(header.machine) { copy in
            let machine = try await check(header, from: sender)
            try await volumes.assemble(copy, of: machine)
            if let base = header.base { try await node.pool.run { try copy.require(base) } }
            // The sender only asks whether its replica is still here.
            if header.base == header.id {
                while try await next() != nil {}
                return
            }
            var header = header
            var seeds: [String: String] = [:]
            // The files of an inherited replica are also those of its volumes' replicas, and are not changed in place.
            if header.base != nil, machine.replica?.inherited == true {
                seeds = try await disks(of: copy, header.machine)
                header.base = nil
            }
            try await store(header, in: copy, seeds: seeds, next) { [header] in try await check(header, from: sender) }
        }
    }

    /// See ``MachineReceiver/digests(of:to:)``.
    func digests(of header: CopyHeader, to sink: @escaping DigestSink) async throws {
        try await with(header.machine) { copy in
            try await volumes.assemble(copy, of: try await machines.get(header.machine))
            try await node.pool.run { try copy.require(header.id) }
            for (name, path) in try await disks(of: copy, header.machine) {
                try await BlockDigest.hash(path, as: name, on: node.pool, to: sink)
            }
        }
    }

    /// The paths of a copy's disks, by their names. The VM's image stands in for a root disk that it lacks.
    private func disks(of copy: StoredCopy, _ machine: MachineID) async throws -> [String: String] {
        var disks = try await node.pool.run { try copy.disks() }
        guard disks[CopyName.root] == nil else { return disks }
        guard let boot = try await artifacts.forBoot(of: try await machines.get(machine)) else {
            throw CoveyError(.notFound, "the other node lacks the VM's image")
        }
        disks[CopyName.root] = boot.image.path
        return disks
    }

    private func receive(
        volume key: VolumeCopies.Key, _ header: CopyHeader, from sender: NodeID, _ next: () async throws -> CopyPart?
    ) async throws {
        let volume = try await volumes.records.get(key.volume)
        guard volume.status.node == sender, sender != node.id else {
            throw CoveyError(.conflict, "volume \(volume.metadata.name) has moved")
        }
        guard header.base == nil else {
            // The sender only asks whether its replica is still here.
            while try await next() != nil {}
            if try await volumes.file(of: volume) == nil {
                throw CoveyError(.notFound, "the other node has lost the replica")
            }
            return
        }
        try await volumes.with(key) { copy in
            try await store(header, in: copy, next) {}
            try await volumes.describe(key, volume)
        }
    }

    /// Replaces or changes a copy whose turn the caller has, unless `confirm` throws once all data is here.
    func store(
        _ header: CopyHeader, in copy: StoredCopy, seeds: [String: String] = [:], _ next: () async throws -> CopyPart?,
        confirm: () async throws -> Void
    ) async throws {
        do {
            try await node.pool.run {
                try removeTree(copy.staging)
                try makeFolder(copy.staging)
            }
            let manifest = try await stage(header, in: copy.staging, seeds: seeds, next)
            try await confirm()
            try node.faults.reach("copy.staged")
            // The new copy may lack a volume that the VM has given up.
            if header.base == nil, VolumeCopies.Key(header) == nil {
                try await volumes.keepNamed(in: copy, of: header.machine)
            }
            try await node.pool.run { try copy.commit(manifest) }
            if VolumeCopies.Key(header) == nil { arrivals.withLock { _ = $0.insert(header.machine) } }
        } catch {
            try await Task { try await node.pool.run { try removeTree(copy.staging) } }.value
            throw error
        }
    }

    /// Whether a copy has arrived since the last call.
    func takeArrival(_ id: MachineID) -> Bool { arrivals.withLock { $0.remove(id) != nil } }

    /// A node that has lost the VM, or a replica that is late, must not replace the copy that the VM starts from.
    @discardableResult
    private func check(_ header: CopyHeader, from sender: NodeID) async throws -> VirtualMachine {
        let machine = try await machines.get(header.machine)
        guard machine.status.node == sender, sender != node.id, machine.pendingMigration?.id ?? header.id == header.id
        else { throw CoveyError(.conflict, "vm \(machine.metadata.name) is moving, or has moved") }
        // The replica elsewhere would be given up for one on a node that is being emptied.
        if let holder = machine.replica?.node, holder != node.id { try await nodes.get(node.id).requireOpen() }
        return machine
    }

    /// Writes a copy's files to a directory, and syncs them.
    ///
    /// - Parameter seeds: The paths of local files, by name, from which an empty piece takes the block at its offset.
    func stage(
        _ header: CopyHeader, in directory: String, seeds: [String: String] = [:], _ next: () async throws -> CopyPart?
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
            guard header.base != nil, count > 0 else { return current }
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
                guard bytes.isEmpty, let staged = manifest.files.last, let seed = seeds[staged.name] else {
                    try await node.pool.run { try SparseFile.write(bytes, to: file.raw, at: offset) }
                    break
                }
                try await node.pool.run { @Sendable () throws in
                    let source = try openFile(seed, [.readOnly, .noFollow])
                    let count = Int(min(BlockDigest.size, staged.size - offset))
                    let block = try SparseFile.read(source.raw, at: offset, count: count)
                    try SparseFile.write(block, to: file.raw, at: offset)
                }
            case .zeros(let offset, let count): _ = try note(offset, count)
            case .end:
                try await sync()
                return manifest
            }
        }
        throw CoveyError(.unavailable, "the copy was interrupted")
    }
}
