internal import CoveyModel
internal import CoveyStorage
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM

/// The leaks found by one scan.
private struct LeakList {
    /// What kind of thing it is; its id is the kind, a colon and the name.
    enum Kind: String, CaseIterable {
        case process, folder, sockets, memory, volume, record, handle

        /// Whether it is removed on request; what cannot be read is kept.
        var isRemovable: Bool {
            switch self {
            case .process, .folder, .sockets, .memory, .volume: true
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
    let node: NodeContext
    let repositories: Repositories
    let supervisor: any ProcessSupervisor
    let library: any VolumeLibrary
    let loans: DiskLoans

    /// What is quarantined on this node.
    func leaks() async throws -> [Leak] {
        let runs = try await repositories.runs.list(node.id)
        let machines = try await repositories.machines.list(node: node.id)
        let known = Set(machines.items.map { "\($0.metadata.id)" })
        let copying = machines.items.map(\.metadata.id).filter { loans.isLent($0) }
        let active =
            runs.items.map { ($0.machine, $0.generation) }
            + (copying + [BootTemplateKey.builder]).map { ($0, CopyGuest.generation) }
        let current = Set(active.map { "\($0.0)-\($0.1)" })
        let tails = Set(active.map { "\($0.0.tail(12))-\($0.1)" })
        var found = LeakList()
        for record in machines.setAside + runs.setAside {
            found.add(.record, "\(record.key)", at: "\(record.key)", "the record cannot be read: \(record.reason)")
        }
        for process in try await supervisor.processes() {
            guard let (run, what) = Self.run(of: process.name), !current.contains(run) else { continue }
            let state = process.end == nil ? "running" : "exited"
            found.add(
                .process, process.name, at: "pid \(process.identity.pid)", "\(what) without a record (\(state))")
        }
        let layout = node.layout
        let (folders, memories, sockets) = try await node.pool.run {
            (try listFolder(layout.machines), try listFolder(layout.memory), try listFolder(layout.runs))
        }
        let superseded = "data from before a failover or migration"
        for name in folders {
            guard let id = MachineID(String(name.prefix { $0 != "." })) else { continue }
            if name != "\(id)" {
                found.add(.folder, name, at: "\(layout.machines)/\(name)", superseded)
            } else if !known.contains(name) {
                let hasMoved = (try? await repositories.machines.get(id)) != nil
                found.add(
                    .folder, name, at: layout.folder(id), hasMoved ? superseded : "a VM directory without a record")
            } else if case .unreadable(let reason) = HandleFile.read(layout.handle(id)) {
                found.add(.handle, name, at: layout.handle(id), "the handle cannot be read: \(reason)")
            }
        }
        for name in memories where !current.contains(name) {
            found.add(.memory, name, at: "\(layout.memory)/\(name)", "guest memory without a run record")
        }
        for name in sockets where !tails.contains(name) {
            found.add(.sockets, name, at: "\(layout.runs)/\(name)", "a socket directory without a run record")
        }
        let volumes = try await repositories.volumes.list()
        let recorded = Set(volumes.items.filter { $0.status.node ?? node.id == node.id }.map(\.metadata.id))
        let shelf = parentFolder(library.place(VolumeID(high: 0, low: 0)))
        for name in try await node.pool.run({ fileExists(shelf) ? try listFolder(shelf) : [] })
        where name.contains(".aside-") { found.add(.folder, name, at: "\(shelf)/\(name)", superseded) }
        for record in volumes.setAside {
            found.add(.record, "\(record.key)", at: "\(record.key)", "the record cannot be read: \(record.reason)")
        }
        for id in try await library.list() where !recorded.contains(id) {
            // One whose record cannot be read is not lost.
            guard !volumes.setAside.contains(where: { "\($0.key)".contains("\(id)") }) else { continue }
            let hasMoved = volumes.items.contains { $0.metadata.id == id }
            found.add(.volume, "\(id)", at: library.place(id), hasMoved ? superseded : "volume data without a record")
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
        guard let leak = try await leaks().first(where: { $0.id == id }),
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
            try await withDeadline(.seconds(20), "killing \(name)") {
                _ = try await supervisor.waitForExit(name)
            }
            try await supervisor.forget(name)
        case .folder, .sockets, .memory: try await node.pool.run { try removeTree(place) }
        case .volume: if let id = VolumeID(name) { try await library.remove(id) }
        case .record, .handle: break
        }
    }
}
