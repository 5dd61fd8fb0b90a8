import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Testing

@testable import CoveyNode
@testable import CoveyServer

@Suite("Planned work keeps every replica, and a lost node can always be removed", .timeLimit(.minutes(10)))
struct ReplicaSafetyTests {
    private static let noRounds = CoveyError(.failure, "no round may replace the replica")

    @Test(
        "a VM that has just moved survives the loss of its new node, also if that had its replica",
        arguments: [MigrationMode.cold, .live], [false, true])
    func migration(_ mode: MigrationMode, toHolder: Bool) async throws {
        try await AgentCluster.with { cluster in
            let volume = try await cluster.addVolume("data", on: cluster.a)
            let id = try await cluster.addMachine("db", on: cluster.a, volume: volume, isReplicated: true)
            let (holder, third) = try await cluster.others(of: id)
            for host in cluster.hosts { host.simulated.fail("capture", with: Self.noRounds) }
            try await cluster.migrate(id, to: toHolder ? holder : third, mode)
            let moved = try await cluster.wait(id) { $0.status.phase == .running }
            #expect(moved.replica?.node == (toHolder ? cluster.a : holder).id && moved.replica?.outdated == false)
            for host in cluster.hosts { try await cluster.sweep(host) }
            #expect(try await cluster.repositories.transfers.list().items == [])
            #expect(try listFolder(cluster.host(moved.status.node).layout.copies) == [])
            let new = try await cluster.failOver(id)
            #expect(try cluster.read(new.path(volume)) == "data")
        }
    }

    @Test("a migration that fails after it has replaced the replica leaves one that a failover accepts")
    func failedMigration() async throws {
        try await AgentCluster.with { cluster in
            let volume = try await cluster.addVolume("data", on: cluster.a)
            let id = try await cluster.addMachine("db", on: cluster.a, volume: volume, isReplicated: true)
            let holder = try await cluster.others(of: id).holder
            cluster.a.simulated.fail("capture", with: Self.noRounds)
            try await cluster.cordon(holder)
            try await cluster.stop(cluster.a)
            let request = MigrationRequest(id, to: holder.id, mode: .cold)
            let asked = try await cluster.repositories.machines.updateSpec(id, kind: .migrateMachine) {
                $0.migration = request
            }
            try await cluster.start(cluster.a)
            try await cluster.finish(asked.operation, expecting: .failed)
            try await cluster.cordon(holder, false)
            let stayed = try await cluster.wait(id) { $0.replica?.copy == request.id }
            #expect(stayed.failoverObstacle(at: AgentCluster.now()) == nil)
            #expect(try await cluster.read(cluster.failOver(id).path(volume)) == "data")
        }
    }

    @Test("a drain takes a VM away from its replica's node if it can, and otherwise says that the replica stays")
    func drain() async throws {
        try await AgentCluster.with { cluster in
            let id = try await cluster.addMachine("db", on: cluster.c, isReplicated: true)
            let (holder, third) = try await cluster.others(of: id)
            #expect(try await cluster.drain(cluster.c) == ["vm db: moved"])
            let moved = try await cluster.wait(id) { $0.status.phase == .running }
            #expect(moved.status.node == third.id && moved.replica?.node == holder.id)
            let steps = try await cluster.drain(third).filter { $0.contains(" db: ") }
            #expect(steps.first == "vm db: moved" && steps.last?.contains("the replica of vm db cannot move") == true)
            #expect(try await cluster.repositories.machines.get(id).replica?.node == third.id)
        }
    }

    @Test("no VM arrives on a node that is drained, cordoned or shut down meanwhile", arguments: 0..<3)
    func arrival(_ closure: Int) async throws {
        try await AgentCluster.with { cluster in
            let a = cluster.a
            let c = cluster.c
            let id = try await cluster.addMachine("web", on: c)
            try await cluster.stop(c)
            let request = MigrationRequest(id, to: a.id, mode: .cold)
            let asked = try await cluster.repositories.machines.updateSpec(id, kind: .migrateMachine) {
                $0.migration = request
            }
            switch closure {
            case 0: _ = try await cluster.drain(a)
            case 1: try await cluster.cordon(a)
            default:
                try await cluster.repositories.nodes.updateStatus(a.id) { $0.bootID = "boot" }
                try await HostShutdown(context: try cluster.context).stop(within: .seconds(600)) { _ in }
            }
            try await cluster.start(c)
            let error = try await cluster.finish(asked.operation, expecting: .failed)
            let cause = ["is being drained", "is cordoned", "is shutting down"][closure]
            #expect(error?.description.contains("node a \(cause)") == true, "\(String(describing: error))")
            try await cluster.wait(id) { $0.status.phase == .running }
            try await until { cluster.vmms(of: id) == ["c"] }
        }
    }

    @Test("a shutdown waits until the replicas on its host have been made elsewhere, or warns")
    func shutdown() async throws {
        try await AgentCluster.with { cluster in
            try await cluster.cordon(cluster.b)
            let id = try await cluster.addMachine("db", on: cluster.c, isReplicated: true)
            try await cluster.repositories.nodes.updateStatus(cluster.a.id) { $0.bootID = "boot" }
            let shutdown = HostShutdown(context: try cluster.context)
            try await confirmation { warned in
                try await shutdown.stop(within: .seconds(600)) { end in
                    if end.warning?.hasPrefix("its replica is on this host") == true { warned() }
                }
            }
            try await cluster.cordon(cluster.b, false)
            try await cluster.wait(id) { $0.replicatedReason != ErrorCode.exhausted.rawValue }
            try await shutdown.stop(within: .seconds(600)) { Issue.record("\($0)") }
            #expect(try await cluster.repositories.machines.get(id).replica?.node == cluster.b.id)
        }
    }

    @Test("replicas are placed, and judged, by what the loss of their VMs' node would need in all")
    func capacity() async throws {
        try await AgentCluster.with { cluster in
            let a = cluster.a
            let b = cluster.b
            let c = cluster.c
            for host in [a, b] { try await cluster.limit(host, toMachines: 1) }
            var ids: [MachineID] = []
            for name in ["one", "two", "three"] {
                ids.append(try await cluster.addMachine(name, on: c, isReplicated: true))
            }
            var holders: [NodeID?] = []
            for (id, reason) in zip(ids, ["Current", "Current", "NoRoom"]) {
                holders.append(try await cluster.wait(id) { $0.replicatedReason == reason }.replica?.node)
            }
            #expect(Set(holders.prefix(2)) == [a.id, b.id])
            #expect(try await cluster.context.unprotectedMachines().map { $0.hasPrefix("vm three ") } == [true])
            try await cluster.limit(b, toMachines: 2)
            #expect(try await cluster.wait(ids[2]) { $0.replicatedReason == "Current" }.replica?.node == b.id)
        }
    }

    @Test("a replica moves to a node with room, and without one its VM waits where the replica is", arguments: [1, 0])
    func relocation(room: Double) async throws {
        try await AgentCluster.with { cluster in
            let volume = try await cluster.addVolume("data", on: cluster.c)
            let id = try await cluster.addMachine("db", on: cluster.c, volume: volume, isReplicated: true)
            let (holder, third) = try await cluster.others(of: id)
            try await cluster.powerOff(cluster.c)
            try await cluster.limit(holder, toMachines: 0)
            try await cluster.limit(third, toMachines: room)
            #expect(try await cluster.removeLost(cluster.c).map { $0.hasPrefix("writes of vm db") } == [true])
            let moved = try await cluster.wait(id) {
                room > 0 ? $0.status.phase == .running : $0.status.unscheduled != nil
            }
            let new = room > 0 ? third : holder
            #expect(try moved.status.node == new.id && cluster.read(new.path(volume)) == "data")
        }
    }

    @Test("a forced removal gives up the VMs and mounts that would keep a replicated VM from starting")
    func sharedVolume() async throws {
        try await AgentCluster.with { cluster in
            let c = cluster.c
            let volumes = cluster.repositories.volumes
            let shared = try await cluster.addVolume("ref", on: c)
            let late = try await cluster.addVolume("late", on: c)
            var ids: [MachineID] = []
            for name in ["first", "second", "reader"] {
                let id = try await cluster.addMachine(name, on: c, isReplicated: name != "reader")
                _ = try await volumes.attach(
                    shared, to: id, as: VolumeMount(volume: "ref", path: "/ref", readOnly: true))
                try await cluster.stop(id)
                try await cluster.start(id)
                try await cluster.wait(id) { name == "reader" || $0.replica?.volumes == [shared] }
                ids.append(id)
            }
            try await cluster.powerOff(c)
            _ = try await volumes.attach(late, to: ids[0], as: VolumeMount(volume: "late", path: "/late"))
            _ = try await cluster.repositories.machines.updateSpec(ids[2]) { $0.protected = true }
            let refusal = await #expect(throws: CoveyError.self) { try await cluster.removeLost(c) }
            #expect(refusal?.message == "node c still has vm reader")
            _ = try await cluster.repositories.machines.updateSpec(ids[2]) { $0.protected = false }

            let lost = try await cluster.removeLost(c).filter { !$0.hasPrefix("writes of") }
            #expect(
                lost == [
                    "vm reader", "the mount of volume ref in vm second", "the mount of volume late in vm first",
                    "volume late",
                ])
            let first = try await cluster.wait(ids[0]) { $0.status.phase == .running }
            #expect(try cluster.read(cluster.host(first.status.node).path(shared)) == "ref")
            #expect(try await cluster.wait(ids[1]) { $0.status.phase == .running }.spec.volumes == [])
        }
    }

    @Test("a copy that no record names is kept while its VM's node is silent, and quarantined when that is removed")
    func unrecorded() async throws {
        try await AgentCluster.with { cluster in
            let volume = try await cluster.addVolume("data", on: cluster.c)
            let id = try await cluster.addMachine("db", on: cluster.c, volume: volume, isReplicated: true)
            let holder = try await cluster.others(of: id).holder
            try await holder.awaitNote(.vm, id)
            try await cluster.powerOff(cluster.c)
            try await cluster.repositories.machines.updateStatus(id) { $0.replica = nil }
            try await cluster.sweep(holder)
            #expect(try await cluster.removeLost(cluster.c) == ["vm db", "volume data"])
            try await cluster.sweep(holder)
            _ = try await holder.agent.recover(try await holder.leak(of: "volume data").id, as: nil, in: nil)
            let recovered = try await cluster.repositories.volumes.get(.standard, "data").metadata.id
            #expect(try cluster.read(holder.path(recovered)) == "data")
        }
    }
}
