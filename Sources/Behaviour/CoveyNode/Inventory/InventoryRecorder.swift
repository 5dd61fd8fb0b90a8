internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Keeps the ``DataNotes`` up to date in the background, and tells the cluster which images and kernels are here.
final class InventoryRecorder: Sendable {
    private struct Request: Hashable {
        let kind: DataKind
        /// Nil is all of the kind.
        let id: String?
        /// The ids that a request for all of the kind omits.
        var omitted: Set<String> = []
    }

    private let inventory: NodeInventory
    private let isInCluster: Bool
    private let requests = Mutex<Set<Request>>([])
    private let (wakes, wake) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
    private var node: NodeContext { inventory.node }
    private var repositories: Repositories { inventory.repositories }

    init(_ inventory: NodeInventory, isInCluster: Bool) {
        (self.inventory, self.isInCluster) = (inventory, isInCluster)
    }

    /// Reports that some data or its record has changed.
    func note<Subject>(_ kind: DataKind, _ id: Identifier<Subject>) { add(Request(kind: kind, id: "\(id)")) }

    /// The same for any data of some kinds.
    func note(all kinds: [DataKind], except omitted: Set<String> = []) {
        for kind in kinds { add(Request(kind: kind, id: nil, omitted: omitted)) }
    }

    private func add(_ request: Request) {
        requests.withLock { _ = $0.insert(request) }
        wake.yield()
    }

    /// Runs until it is cancelled. What fails is repeated by the agent's next resync.
    func run() async throws {
        note(all: DataKind.allCases)
        for await _ in wakes {
            let batch = requests.withLock { requests in
                defer { requests = [] }
                return requests
            }
            for kind in DataKind.allCases where kind != .replica {
                let asked = batch.filter { $0.kind == kind }
                do { if !asked.isEmpty { try await node.overOutages { try await refresh(kind, asked) } } } catch {
                    try Task.checkCancellation()
                    node.logger.warning("cannot update the inventory", metadata: ["error": "\(error)"])
                }
            }
        }
    }

    private func refresh(_ kind: DataKind, _ requested: Set<Request>) async throws {
        var ids = Set(requested.compactMap(\.id))
        let forAll = requested.filter { $0.id == nil }
        var present: Set<String>?
        func here() async throws -> Set<String> {
            if let present { return present }
            let replicas = kind == .vm ? try await inventory.entries(.replica) : []
            present = Set((try await inventory.entries(kind) + replicas).map(\.id))
            return present ?? []
        }
        if !forAll.isEmpty {
            if isInCluster, kind == .image || kind == .kernel {
                let artifacts = try await inventory.entries(.image) + inventory.entries(.kernel)
                try await repositories.inventories.publish(artifacts: Set(artifacts.map(\.id)), of: node.id)
            }
            let all = try await here().union(node.pool.run { [node] in try node.notes.ids(kind) })
            for request in forAll { ids.formUnion(all.subtracting(request.omitted)) }
        }
        for id in ids.sorted().compactMap({ MachineID($0) }) {
            let record: Record?
            do { record = try await ifFound { try await load(kind, id) } } catch let error as CoveyError
                where error.code == .corrupt
            { continue }
            // The data of a record that is this node's may be about to appear.
            if record?.owner != node.id, try await !here().contains("\(id)") {
                try await node.pool.run { [node] in try node.notes.update(kind, "\(id)") { $0 = DataNote() } }
            } else if let record {
                try await node.pool.run { [node] in
                    try node.notes.update(kind, "\(id)", record.durability, record.describe)
                }
                if record.endsRetention { try await inventory.change { $0.retained.remove("\(id)") } }
            }
        }
    }

    private struct Record: Sendable {
        let owner: NodeID?
        var endsRetention = false
        var durability = FileDurability.durable
        let describe: @Sendable (inout DataNote) -> Void
    }

    private func load(_ kind: DataKind, _ id: MachineID) async throws -> Record {
        let local = node.id
        switch kind {
        case .vm, .replica:
            let machine = try await repositories.machines.get(id)
            if machine.status.node != local { for volume in machine.spec.volumeIDs { note(.volume, volume) } }
            // The next daemon writes it again from the store. Only that another node has had the VM must not be lost.
            var durability = FileDurability.durable
            if machine.status.node == local && machine.spec.volumes.isEmpty {
                durability = machine.spec.removeWhenStopped ? .volatile : .whole
            }
            return Record(owner: machine.status.node, durability: durability) { $0.describe(machine, on: local) }
        case .volume:
            let volume = try await repositories.volumes.get(id.retyped())
            return Record(owner: volume.status.node) { note in
                note.name(after: volume.metadata)
                note.format = volume.spec.format
                if volume.status.node != local { note.newest = max(note.newest, volume.status.generation ?? 0) }
            }
        case .snapshot:
            let snapshot = try await repositories.snapshots.get(id.retyped())
            return Record(owner: snapshot.status.node) { note in
                guard snapshot.status.state == .ready else { return }
                note.name(after: snapshot.metadata)
                note.snapshot = snapshot
            }
        case .image:
            let image = try await repositories.images.get(id.retyped())
            return Record(owner: image.status.node, endsRetention: image.status.state == .ready) { note in
                guard image.status.state == .ready else { return }
                note.name(after: image.metadata)
                note.image = image
            }
        case .kernel:
            let kernel = try await repositories.kernels.get(id.retyped())
            return Record(owner: kernel.status.node, endsRetention: kernel.status.state == .ready) { note in
                guard kernel.status.state == .ready else { return }
                note.name(after: kernel.metadata)
                note.kernel = kernel
            }
        }
    }
}

extension DataNote {
    /// It leaves out what a start or stop changes, so that those write no note.
    mutating func describe(_ vm: VirtualMachine, on node: NodeID) {
        // Their disks are temporary, and they come in great numbers.
        guard vm.spec.task == nil, vm.spec.pool == nil else { return }
        name(after: vm.metadata)
        owner = vm.status.node
        machine = MachineClone(of: vm).spec
        machine?.migration = nil
        machine?.files = []
        if mounts != vm.spec.volumes { (mounts, mountsSince) = (vm.spec.volumes, vm.metadata.generation) }
        if vm.status.node != node { newest = max(newest, vm.status.move?.number ?? 0) }
    }
}
