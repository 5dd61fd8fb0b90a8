import CoveyAPI
import CoveyControl
import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import GRPCCore
import Logging
import Testing

@testable import CoveyServer

/// Calls the services of node a, while a placement controller runs.
private struct Calls: Sendable {
    let cluster: AgentCluster

    static func with(_ body: @escaping @Sendable (Calls, AgentCluster) async throws -> Void) async throws {
        try await AgentCluster.with { cluster in
            let controller = PlacementController(
                cluster.repositories, node: cluster.a.id, now: AgentCluster.now,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await controller.run() }
                try await body(Calls(cluster: cluster), cluster)
            }
        }
    }

    private func call<T: Sendable>(_ body: (ServerContext) async throws -> T) async throws -> T {
        try await withServerContextRPCCancellationHandle { handle in
            let method = Covey_V1_VirtualMachines.Method.Create.descriptor
            return try await body(
                ServerContext(descriptor: method, remotePeer: "", localPeer: "", cancellation: handle))
        }
    }

    /// Creates a stopped VM and its missing volumes, and waits until it has a node.
    func create(_ name: String, volumes: [String] = [], _ change: (inout MachineRequest) -> Void = { _ in })
        async throws -> VirtualMachine
    {
        var request = MachineRequest(image: "base")
        request.name = name
        request.noStart = true
        request.networks = []
        request.program = Program(arguments: ["sleep"])
        request.volumes = volumes.map { VolumeMount(volume: $0, path: "/at-\($0)") }
        change(&request)
        var message = Covey_V1_CreateVirtualMachineRequest(request, tenant: "", requestID: name)
        message.steps = RunSteps(createsVolumes: true)
        let service = VirtualMachineService(context: try cluster.context)
        let answer = try await call { try await service.create(request: message, context: $0) }
        try await cluster.finish(Operation(answer.operation))
        return try await cluster.wait(VirtualMachine(answer.virtualMachine).metadata.id) { $0.status.node != nil }
    }

    /// As the Docker API does; `node` is what release 0.2.0 added.
    func container(_ name: String, volumes: [String] = [], node: String? = nil) async throws -> VirtualMachine {
        try await create(name, volumes: volumes) { request in
            request.labels = ["covey.docker": ""]
            request.claimsAtStart = true
            request.placement.node = node
        }
    }

    func createVolume(_ name: String) async throws -> NodeID? {
        var message = Covey_V1_CreateVolumeRequest()
        message.name = name
        message.sizeBytes = ByteCount.mebibytes(16).bytes
        let service = VolumeService(context: try cluster.context)
        return try await Volume(call { try await service.create(request: message, context: $0) }.volume).status.node
    }

    func makeHighlyAvailable(_ name: String) async throws -> [FieldChange] {
        var change = MachineChange()
        change.life.availability.onPartition = .stop
        let message = Covey_V1_UpdateVirtualMachineRequest(
            change, of: name, tenant: "", requestID: "ha-\(name)", dryRun: false, revision: nil)
        let service = VirtualMachineService(context: try cluster.context)
        return try await call { try await service.update(request: message, context: $0) }.changes.map {
            try FieldChange($0)
        }
    }

    func node(ofVolume name: String) async throws -> NodeID? {
        try await cluster.repositories.volumes.get(.standard, name).status.node
    }
}

@Suite("The node that was called is a preference", .timeLimit(.minutes(10)))
struct NodeChoiceTests {
    enum Obstacle: CaseIterable { case none, cordon, taint, label, full }

    @Test("a new volume is created where its VM can run", arguments: Obstacle.allCases)
    func newVolume(_ obstacle: Obstacle) async throws {
        try await Calls.with { calls, cluster in
            let nodes = cluster.repositories.nodes
            try await nodes.update(cluster.b.id) { $0.metadata.labels["disk"] = "ssd" }
            try await nodes.update(cluster.a.id) { node in
                node.spec.cordoned = obstacle == .cordon
                node.spec.taints = obstacle == .taint ? ["gpu"] : []
            }
            if obstacle == .full { try await nodes.updateStatus(cluster.a.id) { $0.memory = .mebibytes(64) } }
            let machine = try await calls.create("db", volumes: ["new"]) {
                $0.placement.nodeLabels = obstacle == .label ? ["disk": "ssd"] : nil
            }
            #expect((machine.status.node == cluster.a.id) == (obstacle == .none))
            #expect(try await calls.node(ofVolume: "new") == machine.status.node && !machine.isPinned)
            #expect(try await (calls.createVolume("alone") == cluster.a.id) == (obstacle != .cordon))
        }
    }

    @Test("a container stays on the node that was called if it can, and is recreated where its volume has moved")
    func containers() async throws {
        try await Calls.with { calls, cluster in
            let a = cluster.a
            let c = cluster.c
            _ = try await cluster.addMachine("load", on: a)
            #expect(try await calls.container("plain").status.node == a.id)
            _ = try await cluster.addVolume("data", on: a)
            let old = try await calls.container("old", volumes: ["data"])
            try await cluster.migrate(old.metadata.id, to: c, .cold)
            let new = try await calls.container("new", volumes: ["added", "data"])
            #expect(new.status.node == c.id && new.spec.unclaimedVolumes.map(\.volume) == ["data"])
            #expect(try await calls.node(ofVolume: "added") == c.id)
            #expect(
                try await cluster.drain(a).filter { $0.hasPrefix("vm") }.sorted() == [
                    "vm load: moved", "vm plain: moved",
                ])
            #expect(try await calls.container("later").status.node != a.id)
        }
    }

    @Test("a drain takes stopped containers that have shared a kernel to one node, with their volumes")
    func group() async throws {
        try await Calls.with { calls, cluster in
            let machines = cluster.repositories.machines
            for (name, volumes) in [("web", ["one"]), ("db", ["two"]), ("worker", ["one", "two"])] {
                let created = try await calls.container(name, volumes: volumes)
                // As after a run.
                _ = try await machines.change(created.metadata.id, requestID: "share-\(name)", parameters: "") {
                    machine in
                    machine.spec.runtime = RuntimeOptions()
                    machine.spec.runtime?.kernelSharing = KernelSharing()
                    machine.spec.claimAll()
                }
            }
            #expect(try await cluster.repositories.volumes.list().items.map(\.spec.attachments.count) == [2, 2])
            let steps = try await cluster.drain(cluster.a)
            var nodes = try await Set(machines.list().items.map(\.status.node))
            nodes.formUnion(try await cluster.repositories.volumes.list().items.map(\.status.node))
            #expect(nodes.count == 1 && !nodes.contains(cluster.a.id), "\(steps)")
        }
    }

    @Test("a container of release 0.2.0 can be drained and made HA, unlike a VM whose user has named its node")
    func released() async throws {
        try await Calls.with { calls, cluster in
            _ = try await calls.container("moved", node: "a")
            let protected = try await calls.container("protected", node: "a")
            _ = try await calls.create("named") { $0.placement.node = "a" }
            let store = cluster.repositories.store
            let mark = #"{"data":{"oldest":2,"program":"0.2.0"},"kind":"meta.format","v":1}"#
            _ = try await store.transact(Transaction(success: [.put("meta/format", Array(mark.utf8))]))
            try await StoreMigrator(store, local: nil, isShared: false, now: cluster.repositories.now).run { _ in }
            #expect(try await calls.makeHighlyAvailable("protected").count == 1)
            let spec = try await cluster.repositories.machines.get(protected.metadata.id).spec
            #expect(spec.isHighlyAvailable && spec.placement?.node == nil)
            let refusal = await #expect(throws: CoveyError.self) { try await calls.makeHighlyAvailable("named") }
            #expect(refusal?.message.contains("must run on node a") == true)
            let steps = try await cluster.drain(cluster.a)
            #expect(steps.contains("vm moved: moved") && steps.contains("vm protected: moved"), "\(steps)")
            #expect(steps.contains { $0.hasPrefix("vm named:") && $0.contains("asks for another node") }, "\(steps)")
        }
    }
}
