import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Testing

@testable import CoveyNode
@testable import CoveyServer

extension AgentCluster {
    private var requestID: String { "\(Self.ids.next(Operation.self))" }

    @discardableResult
    func finish(_ operation: Operation?, expecting state: OperationState = .succeeded) async throws -> CoveyError? {
        let id = try #require(operation).metadata.id
        try await until { try await repositories.operations.get(id).status.state.isFinal }
        let status = try await repositories.operations.get(id).status
        try #require(status.state == state, "\(status)")
        return status.error
    }

    /// By default, an image that cannot be built again.
    @discardableResult
    func addImage(_ name: String, on host: Host, from source: ImageSpec.Source = .debian(suite: "sid")) async throws
        -> ImageID
    {
        let made = try await repositories.images.create(
            .standard, name: name, spec: ImageSpec(source: source), node: host.id, requestID: requestID)
        try await finish(made.operation)
        try await host.awaitNote(.image, made.image.metadata.id)
        return made.image.metadata.id
    }

    @discardableResult
    func addKernel(_ name: String, on host: Host) async throws -> KernelID {
        let made = try await repositories.kernels.create(
            .standard, name: name, spec: KernelSpec(source: "debian", isDefault: name == "base"), node: host.id,
            requestID: requestID)
        try await finish(made.operation)
        try await host.awaitNote(.kernel, made.kernel.metadata.id)
        return made.kernel.metadata.id
    }

    /// A volume whose data begins with its name.
    func addVolume(_ name: String, on host: Host) async throws -> VolumeID {
        let made = try await repositories.volumes.create(
            .standard, name: name, spec: VolumeSpec(size: .kibibytes(256)), node: host.id, requestID: requestID)
        try await finish(made.operation)
        try write(name, to: host.path(made.volume.metadata.id))
        try await host.awaitNote(.volume, made.volume.metadata.id)
        return made.volume.metadata.id
    }

    /// A running VM. Its root disk begins with its name, unless it is replicated: a round fails if a disk has grown.
    func addMachine(
        _ name: String, on host: Host, image: String = "base", volume: VolumeID? = nil, isReplicated: Bool = false
    ) async throws -> MachineID {
        var spec = MachineSpec(image: image, restart: .always, program: Program(arguments: ["sleep"]))
        spec.imageID = try await repositories.images.get(.standard, image).metadata.id
        spec.kernelID = try await repositories.kernels.get(.standard, "base").metadata.id
        if let volume {
            let name = try await repositories.volumes.get(volume).metadata.name
            spec.volumes = [VolumeMount(volume: name, volumeID: volume, path: "/data")]
        }
        if isReplicated {
            var change = AvailabilityChange()
            (change.onPartition, change.replicate) = (.stop, .seconds(3600))
            change.apply(to: &spec)
        }
        let made = try await repositories.machines.create(
            .standard, name: name, spec: spec, node: host.id, requestID: requestID)
        let id = made.machine.metadata.id
        try await finish(made.operation)
        if isReplicated {
            try await wait(id) { $0.status.replica != nil }
        } else {
            try write(name, to: host.layout.disk(id))
        }
        try await host.awaitNote(.vm, id)
        return id
    }

    func addSnapshot(_ name: String, of id: MachineID) async throws -> SnapshotID {
        let made = try await repositories.snapshots.create(of: id, name: name, drivers: [.qemu], requestID: requestID)
        try await finish(made.operation)
        try await host(made.snapshot.status.node).awaitNote(.snapshot, made.snapshot.metadata.id)
        return made.snapshot.metadata.id
    }

    @discardableResult
    func request(
        _ id: MachineID, _ kind: OperationKind, expecting state: OperationState = .succeeded,
        _ change: @escaping @Sendable (inout MachineSpec) -> Void
    ) async throws -> CoveyError? {
        try await finish(
            try await repositories.machines.updateSpec(id, kind: kind, change: change).operation, expecting: state)
    }

    func stop(_ id: MachineID, suspends: Bool = false) async throws {
        try await request(id, suspends ? .suspendMachine : .stopMachine) {
            ($0.wanted, $0.suspends) = (.stopped, suspends)
        }
    }

    func start(_ id: MachineID) async throws { try await request(id, .startMachine) { $0.wantStart(cold: false) } }

    func delete(_ id: MachineID) async throws {
        try await request(id, .deleteMachine) { $0.markDeleted(because: .requested) }
    }

    func migrate(_ id: MachineID, to target: Host, _ mode: MigrationMode) async throws {
        let machine = try await repositories.machines.get(id)
        let asked = try await Migrations(context: try context).request(
            machine, to: target.id, mode: mode, requestID: nil)
        try await finish(asked.operation)
        let source = try host(machine.status.node)
        try await until { !fileExists(source.layout.folder(id)) }
    }

    /// Cuts the power of a VM's host, and fails the VM over. Returns its new host.
    func failOver(_ id: MachineID) async throws -> Host {
        let lost = try host(try await repositories.machines.get(id).status.node)
        try await stop(lost)
        lost.simulated.reboot(as: requestID)
        let machine = try await repositories.machines.get(id)
        let target = try host(machine.status.replica?.node)
        try #require(try await repositories.fencing.fence(try await repositories.nodes.get(lost.id), terms: nil))
        let mark = try #require(try await repositories.fencing.marks()[lost.id])
        try #require(try await repositories.moves.failOver(machine, to: target.id, after: mark))
        try await wait(id) { $0.status.phase == .running }
        return target
    }

    /// The final steps, such as `volume data: moved` or `vm web: ERROR`.
    func drain(_ host: Host) async throws -> [String] {
        var steps: [String] = []
        try await Drain(context: try context, node: try await repositories.nodes.get(host.id)).run { step in
            guard step.moved || step.error != nil else { return }
            steps.append("\(step.kind ?? "vm") \(step.vm): \(step.error?.message ?? "moved")")
        }
        return steps
    }

    func removal(of host: Host, force: Bool = false) async throws -> NodeRemoval {
        NodeRemoval(try await repositories.nodes.get(host.id), from: repositories, isLost: force)
    }

    @discardableResult
    func wait(_ id: MachineID, _ condition: (VirtualMachine) -> Bool) async throws -> VirtualMachine {
        var machine = try await repositories.machines.get(id)
        try await until {
            machine = try await repositories.machines.get(id)
            return condition(machine)
        }
        return machine
    }

    /// The names of the nodes that have a VMM of a VM.
    func vmms(of id: MachineID) -> [String] {
        hosts.flatMap { host in host.simulated.living(id).map { _ in host.name } }
    }

    func boots(of id: MachineID) -> Int {
        hosts.flatMap(\.simulated.ledger).count { if case .booted(id, _) = $0 { true } else { false } }
    }

    /// Overwrites the first 16 bytes of a disk.
    func write(_ text: String, to path: String) throws {
        let file = try openFile(path, .writeOnly)
        try writeAll(file.raw, Array((Array(text.utf8) + Array(repeating: 0, count: 16)).prefix(16)))
    }

    func read(_ path: String) throws -> String {
        String(decoding: try readFile(path).prefix { $0 != 0 }, as: UTF8.self)
    }
}
