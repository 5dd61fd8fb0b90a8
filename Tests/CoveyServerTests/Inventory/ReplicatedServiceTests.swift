import CoveyModel
import CoveyRepositories
import CoveyTelemetry
import Testing

@testable import CoveyServer

@Suite("Services, kernel updates and rebalancing", .timeLimit(.minutes(10))) struct ReplicatedServiceTests {
    @Test("an update needs quota for one more replica, and a drain replaces a replica instead of moving it")
    func stateless() async throws {
        try await ServiceCalls.with { web, cluster in
            let tenants = cluster.repositories.tenants
            try await web.create(replicas: 2)
            let first = try await web.settled()
            #expect(first[0].status.node != first[1].status.node)
            let metrics = try await ClusterMetrics(context: cluster.context).collect(first).map(\.text).joined()
            for (name, value) in ["desired_replicas": 2, "ready_replicas": 2, "updated_replicas": 2, "rolled_back": 0] {
                #expect(metrics.contains("covey_service_\(name){tenant=\"default\",service=\"web\"} \(value)\n"))
            }

            try await tenants.setQuota(of: .standard) { $0[.vms] = 2 }
            let refusal = await #expect(throws: CoveyError.self) { try await web.update { $0.force = true } }
            #expect(refusal?.message.contains("room for one more replica") == true)
            #expect(try await web.get().spec.current.number == 1)
            try await tenants.setQuota(of: .standard) { $0[.vms] = 3 }

            let host = try cluster.host(first[0].status.node)
            #expect(try await cluster.drain(host).contains("vm \(first[0].metadata.name): moved"))
            let second = try await web.settled()
            #expect(second[0].metadata.id != first[0].metadata.id)
            #expect(second[1].metadata.id == first[1].metadata.id)
            #expect(Set((first + second).map(\.status.node)).count == 3)
        }
    }

    @Test("a replica keeps its volume through an update and a scale-down, and does not start without it")
    func volumes() async throws {
        try await ServiceCalls.with { web, cluster in
            let volume = try await cluster.addVolume("web-data-1", on: cluster.b)
            try await web.create(replicas: 1) { $0.volumes = [VolumeMount(volume: "data", path: "/data")] }
            try await web.settled()
            try await web.update { $0.force = true }
            #expect(try await web.settled().map(\.spec.volumeIDs) == [[volume]])
            try await web.update { $0.settings.replicas = 0 }
            #expect(try await web.settled() == [])
            #expect(try cluster.read(cluster.b.path(volume)) == "web-data-1")

            try await cluster.stop(cluster.b)
            _ = try await cluster.removal(of: cluster.b, force: true).perform()
            try await web.update { $0.settings.replicas = 1 }
            try await until { try await web.get().status.message?.contains("volume web-data-1 is gone") == true }
            #expect(try await cluster.repositories.volumes.list().items == [])
        }
    }

    @Test("a new kernel applies at the next boot, and not when saved memory is resumed")
    func kernel() async throws {
        try await AgentCluster.with { cluster in
            let machines = cluster.repositories.machines
            let id = try await cluster.addMachine("db", on: cluster.a)
            let old = try #require(try await machines.get(id).spec.kernelID)
            let new = try await cluster.addKernel("new", on: cluster.a)
            _ = try await machines.updateSpec(id) { $0.chooseKernel(KernelChoice(name: "new", id: new)) }
            for (suspends, expected) in [(true, old), (false, new)] {
                try await cluster.stop(id, suspends: suspends)
                try await cluster.start(id)
                #expect(try await machines.get(id).spec.kernelID == expected)
            }
            #expect(cluster.boots(of: id) == 2)
        }
    }

    @Test("a rebalance makes the moves that its dry run lists, without a boot, and leaves a VM with its snapshot")
    func rebalance() async throws {
        try await AgentCluster.with { cluster in
            var ids: [MachineID] = []
            for name in ["one", "two", "three"] { ids.append(try await cluster.addMachine(name, on: cluster.a)) }
            _ = try await cluster.addSnapshot("saved", of: ids[0])
            func moves(dryRun: Bool) async throws -> [String] {
                var moves: [String] = []
                try await Rebalance(context: cluster.context).run(dryRun: dryRun) { step in
                    if dryRun || step.moved { moves.append("\(step.vm) \(step.node ?? "")") }
                }
                return moves
            }
            let planned = try await moves(dryRun: true)
            #expect(ids.flatMap(cluster.vmms) == ["a", "a", "a"])
            #expect(try await moves(dryRun: false) == planned)
            try await until { ids.flatMap(cluster.vmms).sorted() == ["a", "b", "c"] }
            #expect(cluster.vmms(of: ids[0]) == ["a"])
            #expect(ids.map(cluster.boots) == [1, 1, 1])
            #expect(try await moves(dryRun: true) == [])
        }
    }

    @Test("a rebalance does not take the room that a failover needs")
    func protection() async throws {
        try await AgentCluster.with { cluster in
            let others = try await cluster.others(of: cluster.addMachine("db", on: cluster.a, isReplicated: true))
            _ = try await cluster.addMachine("web", on: cluster.a)
            try await cluster.cordon(others.third)
            try await cluster.limit(cluster.a, toMachines: 2)
            for (room, expected) in [(1.0, []), (2.0, ["web"])] {
                try await cluster.limit(others.holder, toMachines: room)
                var moved: [String] = []
                try await Rebalance(context: cluster.context).run(dryRun: true) { moved.append($0.vm) }
                #expect(moved == expected)
            }
        }
    }
}
