import CoveyModel
import CoveyRepositories
import CoveySystem
import Testing

@testable import CoveyNode

@Suite("Damage to some data destroys no other", .timeLimit(.minutes(10)))
struct DamagedDataTests {
    @Test("an image or kernel whose record the store has lost is quarantined by its owner, and its copies are removed")
    func lostRecords() async throws {
        try await AgentCluster.with { cluster in
            let owner = cluster.b
            let other = cluster.c
            let image = try await cluster.addImage("gold", on: owner)
            let kernel = try await cluster.addKernel("custom", on: owner)
            try await cluster.delete(try await cluster.addMachine("web", on: other, image: "gold"))
            try #require(fileExists(other.artifacts.path(image)))
            for host in [owner, other] { try await cluster.stop(host) }
            try await cluster.repositories.images.remove(image)
            try await cluster.repositories.kernels.remove(kernel)
            for host in [owner, other] {
                try await cluster.start(host)
                try await cluster.addImage("after-the-sweep-\(host.name)", on: host)
            }
            #expect(!fileExists(other.artifacts.path(image)))
            #expect(fileExists(owner.artifacts.path(image)) && fileExists(owner.artifacts.path(kernel)))
            for resource in ["image gold", "kernel custom"] {
                _ = try await owner.agent.recover(try await owner.leak(of: resource).id, as: nil, in: nil)
            }
            #expect(try await owner.agent.leaks() == [])
        }
    }

    @Test(
        "the sound volume of a damaged replica is kept when its VM's node is removed", arguments: ["root", "copy.json"])
    func lastCopy(damaged: String) async throws {
        try await AgentCluster.with { cluster in
            let volume = try await cluster.addVolume("data", on: cluster.c)
            let id = try await cluster.addMachine("db", on: cluster.c, volume: volume, isReplicated: true)
            let holder = try await cluster.others(of: id).holder
            try await holder.awaitNote(.vm, id)
            try await cluster.powerOff(cluster.c)
            try await cluster.repositories.machines.updateStatus(id) { $0.replica = nil }
            try removeFile("\(holder.layout.copies)/\(id)/\(damaged)")
            _ = try await cluster.removeLost(cluster.c)
            try await cluster.sweep(holder)
            _ = try await holder.agent.recover(try await holder.leak(of: "volume data").id, as: nil, in: nil)
            let recovered = try await cluster.repositories.volumes.get(.standard, "data").metadata.id
            #expect(try cluster.read(holder.path(recovered)) == "data")
        }
    }

    @Test("a failover does not start a VM on a truncated volume, keeps the replica, and fails requests for the VM")
    func truncatedReplica() async throws {
        try await AgentCluster.with { cluster in
            let records = cluster.repositories
            let volume = try await cluster.addVolume("data", on: cluster.c)
            let id = try await cluster.addMachine("db", on: cluster.c, volume: volume, isReplicated: true)
            let holder = try await cluster.others(of: id).holder
            try await cluster.powerOff(cluster.c)
            let copy = "\(holder.layout.copies)/\(id)"
            try writeFileAtomically("\(copy)/\(CopyName.volume(volume))", Array("da".utf8))
            try #require(try await records.fencing.fence(try await records.nodes.get(cluster.c.id), terms: nil))
            let mark = try #require(try await records.fencing.marks()[cluster.c.id])
            try #require(
                try await records.moves.failOver(try await records.machines.get(id), to: holder.id, after: mark))
            try await cluster.wait(id) { $0.status.conditions.contains { $0.reason == "DisksMissing" } }
            let operation = try await records.snapshots.create(
                of: id, name: "saved", labels: [:], drivers: DriverName.allCases, requestID: "saved"
            ).operation
            for try await _ in records.operations.watch(operation.metadata) {
                if try await records.operations.get(operation.metadata.id).status.state.isFinal { break }
            }
            let error = try await records.operations.get(operation.metadata.id).status.error
            #expect(error?.remedy == "restore that directory, or delete the VM")
            #expect(try await records.snapshots.list().items.isEmpty)
            try await cluster.sweep(holder)
            #expect(!cluster.vmms(of: id).contains(holder.name))
            #expect(fileExists("\(copy)/root") && !fileExists(holder.path(volume)))
        }
    }
}
