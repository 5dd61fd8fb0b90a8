internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Glibc
internal import Logging

/// The leaks found by one scan.
private struct LeakList {
    /// What kind of thing it is; its id is the kind, a colon and the name.
    enum Kind: String, CaseIterable {
        case process, sockets, memory, record, handle

        /// Whether it is removed on request; what cannot be read is kept.
        var isRemovable: Bool {
            switch self {
            case .process, .sockets, .memory: true
            case .record, .handle: false
            }
        }
    }

    var leaks: [Leak] = []

    mutating func add(_ kind: Kind, _ name: String, at place: String, _ reason: String) {
        leaks.append(Leak(id: "\(kind.rawValue):\(name)", kind: kind.rawValue, name: place, reason: reason))
    }
}

/// Host objects that carry this instance's name but belong to no record. They are removed only on request.
struct Quarantine: Sendable {
    let inventory: NodeInventory
    let supervisor: any ProcessSupervisor
    let kernels: SharedKernels
    let recovery: DataRecovery
    let superseded: TrashController
    /// A purge must not remove what is being recovered.
    private let turns = Turns<Int>()

    private var node: NodeContext { inventory.node }
    private var repositories: Repositories { inventory.repositories }

    /// What is quarantined on this node. Nothing is while the records are known to be outdated.
    func leaks() async throws -> [Leak] {
        guard try await !repositories.restores.isPending() else { return [] }
        return try await leftovers() + quarantinedData()
    }

    /// The quarantined data, which never expires, and the superseded data.
    func trash() async throws -> [Leak] {
        let quarantined = try await repositories.restores.isPending() ? [] : try await quarantinedData()
        return try await quarantined + superseded.list()
    }

    /// Keeps the store's list of ``trash()`` current, for the removal of this node while it is silent.
    func report() async throws {
        for await _ in node.gate.trash.changes.stream {
            do {
                try await node.overOutages {
                    try await repositories.inventories.publish(trash: try await trash(), of: node.id)
                }
            } catch {
                try Task.checkCancellation()
                node.logger.warning("cannot report the trash", metadata: ["error": "\(error)"])
            }
            try await node.clock.sleep(.milliseconds(500))
        }
    }

    private func quarantinedData() async throws -> [Leak] {
        let data = try await inventory.quarantined()
        return try await node.pool.run { try data.map { try Leak($0) } }
    }

    /// All that is not data.
    private func leftovers() async throws -> [Leak] {
        let runs = try await repositories.runs.list(node.id)
        let machines = try await repositories.machines.list(node: node.id)
        let copying = machines.items.map(\.metadata.id).filter { node.leases.isLeased(.root($0), for: .fileCopy) }
        let active =
            runs.items.map { ($0.machine, $0.generation) }
            + (copying + [BootTemplateKey.builder]).map { ($0, CopyGuest.generation) }
        let current = Set(active.map { "\($0.0)-\($0.1)" })
        let tails = Set(active.map { "\($0.0.tail(12))-\($0.1)" })
        var found = LeakList()
        for record in machines.setAside + runs.setAside {
            found.add(.record, "\(record.key)", at: "\(record.key)", "the record cannot be read: \(record.reason)")
        }
        for process in try await supervisor.processes() where !kernels.holds(process: process.name) {
            guard let (run, what) = Self.run(of: process.name), !current.contains(run) else { continue }
            let state = process.end == nil ? "running" : "exited"
            found.add(
                .process, process.name, at: "pid \(process.identity.pid)", "\(what) without a record (\(state))")
        }
        let layout = node.layout
        let (memories, sockets) = try await node.pool.run {
            (try listFolder(layout.memory), try listFolder(layout.runs))
        }
        for id in machines.items.map(\.metadata.id) {
            guard case .unreadable(let reason) = HandleFile.read(layout.handle(id)) else { continue }
            found.add(.handle, "\(id)", at: layout.handle(id), "the handle cannot be read: \(reason)")
        }
        for name in memories where !current.contains(name) {
            found.add(.memory, name, at: "\(layout.memory)/\(name)", "guest memory without a run record")
        }
        for name in sockets where !tails.contains(name) {
            found.add(.sockets, name, at: "\(layout.runs)/\(name)", "a socket directory without a run record")
        }
        for record in try await repositories.volumes.list().setAside {
            found.add(.record, "\(record.key)", at: "\(record.key)", "the record cannot be read: \(record.reason)")
        }
        return found.leaks
    }

    /// The run that a process belongs to by its name, and what it is; nil for what belongs to none.
    private static func run(of process: String) -> (run: String, what: String)? {
        if process.hasPrefix("vm-") { return (String(process.dropFirst(3)), "a VMM") }
        guard process.hasPrefix(SharePlan.namePrefix), let last = process.lastIndex(of: "-") else { return nil }
        return (String(process[..<last].dropFirst(SharePlan.namePrefix.count)), "a shared-directory server")
    }

    /// Removes one thing from quarantine by its id. Errors: ``ErrorCode/notFound``; ``ErrorCode/conflict`` for what
    /// is kept because it cannot be read.
    func purge(_ id: String) async throws {
        if id.hasPrefix(TrashEntry.idPrefix) { return try await superseded.purge(id) }
        defer { node.gate.trash.changes.continuation.yield() }
        try await turns.run(0) {
            guard let data = try await data(id) else { return try await purgeLeftover(id) }
            try await purge(data.entry)
        }
    }

    /// See ``NodeAgent/recover(_:as:in:)``.
    func recover(_ id: String, as name: String?, in tenant: Tenant?) async throws -> ResourceReference {
        try await repositories.restores.requireFinished()
        if id.hasPrefix(TrashEntry.idPrefix) { return try await superseded.restore(id, as: name, in: tenant) }
        defer { node.gate.trash.changes.continuation.yield() }
        return try await turns.run(0) {
            guard let data = try await data(id) else {
                throw CoveyError.notFound("quarantined data", id, remedy: "list it: covey trash ls")
            }
            return try await recovery.recover(data, as: name, in: tenant)
        }
    }

    private func data(_ id: String) async throws -> NodeInventory.Quarantined? {
        try await repositories.restores.requireFinished()
        return try await inventory.quarantined().first { $0.entry.leakID == id }
    }

    private func purge(_ entry: NodeInventory.Entry) async throws {
        guard let id = MachineID(entry.id) else { return }
        let item: DeletionGate.Item
        switch entry.kind {
        case .vm, .replica:
            try await recovery.disks.release(at: "\(entry.path)/root")
            item = .directory(entry.path)
        case .volume: item = entry.suffix.isEmpty ? .volume(id.retyped(), nil) : .directory(entry.path)
        case .snapshot: item = .snapshot(id.retyped())
        case .image:
            if let user = try await inventory.dependents(ofImage: entry.id).first {
                throw CoveyError(
                    .conflict, "cannot remove \(entry.leakID): \(user.entry.leakID) needs it",
                    remedy: "purge or recover that first")
            }
            item = .image(id.retyped())
        case .kernel: item = .kernel(id.retyped())
        }
        try await node.gate.discard(item, because: .requested)
        try await recovery.layers.collect()
        try await inventory.change { $0.retained.remove(entry.id) }
    }

    private func purgeLeftover(_ id: String) async throws {
        guard let leak = try await leftovers().first(where: { $0.id == id }),
            let kind = LeakList.Kind(rawValue: leak.kind)
        else { throw CoveyError.notFound("leak", id, remedy: "list them: covey doctor --leaks") }
        guard kind.isRemovable else {
            throw CoveyError(
                .conflict, "cannot remove \(id): \(leak.reason)",
                remedy: "a newer covey may be able to read it; otherwise delete the VM")
        }
        let name = String(id.drop { $0 != ":" }.dropFirst())
        let place = leak.name
        switch kind {
        case .process:
            try await supervisor.kill(name)
            try await withWorkDeadline(.seconds(20), "killing \(name)") {
                _ = try await supervisor.waitForExit(name)
            }
            try await supervisor.forget(name)
        case .sockets, .memory: try await node.pool.run { try removeTree(place) }
        case .record, .handle: break
        }
    }
}

extension NodeInventory.Entry {
    fileprivate var leakKind: String { kind == .vm || !suffix.isEmpty ? "folder" : kind.rawValue }
    fileprivate var leakID: String { "\(leakKind):\(id)\(suffix)" }
}

extension Leak {
    /// Blocks.
    fileprivate init(_ data: NodeInventory.Quarantined) throws {
        let entry = data.entry
        self.init(id: entry.leakID, kind: entry.leakKind, name: entry.path, reason: data.reason)
        (resource, tenant) = (data.note.name.map { "\(entry.kind.rawValue) \($0)" }, data.note.tenant)
        var paths = [entry.path]
        if entry.kind == .snapshot {
            let directory = parentFolder(entry.path)
            paths = try listFolder(directory).filter { $0.hasPrefix(entry.id) }.map { "\(directory)/\($0)" }
        }
        var bytes: Int64 = 0
        while let path = paths.popLast() {
            var facts = stat()
            // It may be removed meanwhile.
            guard lstat(path, &facts) == 0 else { continue }
            if facts.st_mode & S_IFMT == S_IFDIR {
                paths += ((try? listFolder(path)) ?? []).map { "\(path)/\($0)" }
                continue
            }
            bytes += Int64(facts.st_blocks) * 512
            let written = Timestamp(milliseconds: Int64(facts.st_mtim.tv_sec) * 1000)
            modifiedAt = max(modifiedAt ?? written, written)
        }
        size = ByteCount(bytes)
    }
}
