internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import FoundationEssentials
internal import Logging
internal import Synchronization

/// All data on this node, and which of it no record accounts for: `docs/adr/0072-inventory.md`.
final class NodeInventory: Sendable {
    struct Entry: Hashable, Sendable {
        let kind: DataKind
        let id: String
        /// Its directory or file. The files of a snapshot have this as their prefix.
        let path: String
        /// What follows the id in the name of data that was moved out of its place; empty for other data.
        var suffix = ""
    }

    struct Quarantined: Sendable {
        let entry: Entry
        let reason: String
        let note: DataNote
    }

    struct State: Hashable, Codable, Sendable {
        /// The store's incarnation when the data was last compared with the records.
        var incarnation: String?
        /// Images and kernels without a record that are not to be swept.
        var retained: Set<String> = []
    }

    /// Begins the suffix of a VM directory that was a replica.
    static let replicaSuffix = ".replica"

    let node: NodeContext
    let repositories: Repositories
    let images: any ImageLibrary
    let kernels: any KernelLibrary
    let volumes: any VolumeLibrary
    private let layers: DiskLayers
    private let cached = Mutex<State?>(nil)

    init(_ node: NodeContext, host: MachineHost, layers: DiskLayers) {
        self.node = node
        self.layers = layers
        (repositories, images, kernels, volumes) = (host.repositories, host.images, host.kernels, host.volumes)
    }

    func entries(_ kind: DataKind) async throws -> [Entry] {
        func list(_ directory: String) async throws -> [Entry] {
            try await node.pool.run { fileExists(directory) ? try listFolder(directory) : [] }.sorted().compactMap {
                let id = String($0.prefix { $0 != "." })
                guard MachineID(id) != nil else { return nil }
                return Entry(kind: kind, id: id, path: "\(directory)/\($0)", suffix: String($0.dropFirst(id.count)))
            }
        }
        func list<Subject>(_ paths: [Identifier<Subject>: String]) -> [Entry] {
            paths.sorted { $0.key < $1.key }.map { Entry(kind: kind, id: "\($0.key)", path: $0.value) }
        }
        switch kind {
        case .vm: return try await list(node.layout.machines)
        case .volume:
            return try await list(parentFolder(volumes.place(VolumeID(high: 0, low: 0))))
                .filter { $0.suffix.isEmpty || $0.suffix.hasPrefix(".aside-") }
        case .snapshot:
            let disks = try await list(node.layout.snapshots).filter {
                $0.suffix.hasPrefix(".root") || $0.suffix == ".volumes"
            }
            return Set(disks.map(\.id)).sorted().map {
                Entry(kind: kind, id: $0, path: "\(node.layout.snapshots)/\($0)")
            }
        case .image: return list(try await images.imagePaths())
        case .kernel: return list(try await kernels.kernelPaths())
        case .replica: return try await list(node.layout.copies).filter(\.suffix.isEmpty)
        }
    }

    /// The data that is in its place, with its generations.
    func items() async throws -> [DataItem] {
        var items: [DataItem] = []
        for kind in DataKind.allCases {
            for entry in try await entries(kind) where entry.suffix.isEmpty {
                var item = try await node.pool.run { [node] in try DataItem(entry, on: node) }
                if kind == .volume, let id = VolumeID(entry.id) {
                    guard let stored = try await ifFound({ try await volumes.volume(id) }) else { continue }
                    item.size = stored.size
                }
                items.append(item)
            }
        }
        return items
    }

    // MARK: Quarantine

    /// The data that no record accounts for. Nothing deletes it unasked.
    func quarantined(_ kinds: [DataKind] = DataKind.allCases) async throws -> [Quarantined] {
        var found: [Quarantined] = []
        for kind in kinds where kind != .replica {
            let bound = kind == .vm ? try await repositories.machines.list(node: node.id).items : []
            let known = Set(bound.map { "\($0.metadata.id)" })
            for entry in try await entries(kind) where !entry.suffix.isEmpty || !known.contains(entry.id) {
                guard let reason = try await reason(for: entry) else { continue }
                let note = try await node.pool.run { [node] in node.notes.read(kind, entry.id) }
                found.append(Quarantined(entry: entry, reason: reason, note: note))
            }
        }
        return found
    }

    /// The quarantined disks and snapshots that read from an image.
    func dependents(ofImage id: String) async throws -> [Quarantined] {
        try await quarantined([.vm, .snapshot]).filter { $0.note.backing?.description == id }
    }

    /// The images whose files stay for the disks in the trash, also without a record.
    func imagesOfTrash() async throws -> Set<ImageID> {
        Set(try await node.trashEntries().compactMap { $0.record?.redundant == false ? $0.record?.note.backing : nil })
    }

    /// Removes the files of a deleted image if an entry that has left the trash was the last to need them.
    func release(imageOf entry: TrashEntry) async throws {
        // In this order, since a restore creates the record before its entry goes.
        guard let id = entry.record?.note.backing, try await !imagesOfTrash().contains(id),
            try await ifFound({ try await repositories.images.get(id) }) == nil
        else { return }
        try await remove(id)
    }

    /// Removes the files of a deleted image, unless they are quarantined, or quarantined data or the trash needs them.
    func remove(_ id: ImageID) async throws {
        guard try await dependents(ofImage: "\(id)").isEmpty else {
            return try await change { $0.retained.insert("\(id)") }
        }
        guard try await !state().retained.contains("\(id)"), try await !imagesOfTrash().contains(id) else { return }
        // Copies that a migration has left behind are of no use without it.
        let entries = try await node.trashEntries().filter { $0.record?.note.backing == id }
        for entry in entries { try await node.gate.evict(entry, because: "the image below it was removed") }
        if !entries.isEmpty { try await layers.collect() }
        try await node.gate.discard(.image(id), because: .requested)
    }

    /// The same for a kernel.
    func remove(_ id: KernelID) async throws {
        if try await !state().retained.contains("\(id)") {
            try await node.gate.discard(.kernel(id), because: .requested)
        }
    }

    /// Removes half-made images and kernels, and those without a record that are not retained.
    func sweepArtifacts() async throws {
        let needed = try await quarantined([.vm, .snapshot]).compactMap(\.note.backing)
        let recorded = try await repositories.images.list()
        let orphans = Set(needed).subtracting(recorded.items.map(\.metadata.id))
        try await change { $0.retained.formUnion(orphans.map(\.description)) }
        let retained = try await state().retained
        if recorded.setAside.isEmpty {
            let kept = try await imagesOfTrash().union(
                recorded.items.map(\.metadata.id) + retained.compactMap { ImageID($0) })
            try await node.gate.discard(.images(except: kept), because: .unused)
        }
        let known = try await repositories.kernels.list()
        if known.setAside.isEmpty {
            let kept = Set(known.items.map(\.metadata.id) + retained.compactMap { KernelID($0) })
            try await node.gate.discard(.kernels(except: kept), because: .unused)
        }
    }

    /// Where the records place some data.
    enum Place: Hashable {
        case here
        case elsewhere
        /// There is no record.
        case unknown
        /// The record is this node's, but a restore has found the data outdated.
        case outdated
    }

    /// An unreadable record counts as this node's.
    func place(of entry: Entry) async throws -> Place {
        func place(_ owner: NodeID?) -> Place { owner ?? node.id == node.id ? .here : .elsewhere }
        guard let id = MachineID(entry.id) else { return .unknown }
        do {
            switch entry.kind {
            case .vm, .replica:
                return try await repositories.machines.get(id).status.node == node.id ? .here : .elsewhere
            case .volume:
                let status = try await repositories.volumes.get(id.retyped()).status
                return status.state == .failed ? .outdated : place(status.node)
            case .snapshot: return place(try await repositories.snapshots.get(id.retyped()).status.node)
            case .image: _ = try await repositories.images.get(id.retyped())
            case .kernel: _ = try await repositories.kernels.get(id.retyped())
            }
            return .here
        } catch let error as CoveyError where error.code == .notFound || error.code == .corrupt {
            return error.code == .notFound ? .unknown : .here
        }
    }

    private func reason(for entry: Entry) async throws -> String? {
        let superseded = "data from before a failover or migration"
        if entry.suffix.hasPrefix(Self.replicaSuffix) { return "a replica that outlived its VM's node or record" }
        guard entry.suffix.isEmpty else { return superseded }
        let isArtifact = entry.kind == .image || entry.kind == .kernel
        if isArtifact, try await !state().retained.contains(entry.id) { return nil }
        switch try await place(of: entry) {
        case .here: return nil
        case .elsewhere, .outdated: return superseded
        case .unknown:
            return entry.kind == .vm
                ? "a VM directory without a record" : "\(entry.kind.rawValue) data without a record"
        }
    }

    // MARK: State

    private var statePath: String { "\(node.layout.inventory)/state.json" }

    func state() async throws -> State { try await node.pool.run { [self] in cached.withLock { load(&$0) } } }

    /// A change that cannot be written, as on a full disk, holds until the daemon exits.
    func change(_ change: @escaping @Sendable (inout State) -> Void) async throws {
        try await node.pool.run { [self] in
            cached.withLock { cached in
                var state = load(&cached)
                change(&state)
                guard state != cached else { return }
                cached = state
                do { try writeFileAtomically(statePath, Array(try JSONEncoder().encode(state))) } catch {
                    node.logger.warning("cannot store the inventory", metadata: ["error": "\(error)"])
                }
            }
        }
    }

    /// Without a readable file, everything unknown is quarantined at the next start.
    private func load(_ cached: inout State?) -> State {
        let state =
            cached ?? (try? JSONDecoder().decode(State.self, from: Data(readFile(statePath, limit: 16 << 20))))
            ?? State()
        cached = state
        return state
    }
}

extension Identifier {
    /// The same bits as the id of another kind.
    func retyped<Other>() -> Identifier<Other> { Identifier<Other>(high: high, low: low) }
}
