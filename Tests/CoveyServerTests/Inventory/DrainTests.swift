import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Testing

@testable import CoveyNode

@Suite("A drain moves everything, and a removal loses nothing unasked", .timeLimit(.minutes(10)))
struct DrainTests {
    @Test("stopped and suspended VMs, volumes, snapshots, images and kernels move, and then the node can be removed")
    func everything() async throws {
        try await AgentCluster.with { cluster in
            let (c, records) = (cluster.c, cluster.repositories)
            let (volume, image) = (
                try await cluster.addVolume("data", on: c), try await cluster.addImage("gold", on: c)
            )
            let kernel = try await cluster.addKernel("own", on: c)
            let (stopped, suspended) = (
                try await cluster.addMachine("off", on: c), try await cluster.addMachine("nap", on: c)
            )
            let snapshot = try await cluster.addSnapshot("warm", of: stopped)
            try await cluster.stop(stopped)
            try await cluster.stop(suspended, suspends: true)
            let removal = try await cluster.removal(of: c)
            let refusal = await #expect(throws: CoveyError.self) { try await removal.check(isSilent: false) }
            let held = ["vm off", "vm nap", "volume data", "snapshot warm", "image gold", "kernel own"]
            for name in held { #expect(refusal?.message.contains(name) == true) }

            #expect(try await cluster.drain(c).sorted() == held.map { "\($0): moved" }.sorted())
            try await until {
                try listFolder(c.layout.machines).allSatisfy { $0.hasPrefix(".") }
                    && listFolder("\(c.root)/volumes") + listFolder(c.layout.snapshots) == [".trash"]
            }
            let trash = try await c.agent.trash()
            #expect(trash.compactMap(\.resource).sorted() == ["snapshot warm", "vm nap", "vm off", "volume data"])
            for entry in trash { try await c.agent.purge(entry.id) }
            try await until { try listFolder(c.layout.layers) == [] }
            try await removal.check(isSilent: false)
            #expect(try await removal.perform() == [])
            try await cluster.stop(c)
            try removeTree(c.root)

            #expect(
                try await cluster.read(cluster.host(records.volumes.get(volume).status.node).path(volume)) == "data")
            #expect(try await fileExists(cluster.host(records.images.get(image).status.node).artifacts.path(image)))
            #expect(try await fileExists(cluster.host(records.kernels.get(kernel).status.node).artifacts.path(kernel)))
            try await cluster.start(suspended)
            try await cluster.finish(records.snapshots.restore(snapshot, requestID: "back").operation)
            #expect(cluster.boots(of: suspended) == 1 && cluster.boots(of: stopped) == 1)
            #expect(try await records.transfers.list().items == [])
            for host in [cluster.a, cluster.b] { #expect(try await host.agent.leaks() == []) }
        }
    }

    @Test("a snapshot moves with its copies of volumes, and its VM can be reverted on the new node")
    func snapshotWithVolume() async throws {
        try await AgentCluster.with { cluster in
            let records = cluster.repositories
            let volume = try await cluster.addVolume("data", on: cluster.c)
            let id = try await cluster.addMachine("db", on: cluster.c, volume: volume)
            let snapshot = try await cluster.addSnapshot("warm", of: id)
            try cluster.write("changed", to: cluster.c.path(volume))
            try await cluster.stop(id)
            #expect(try await cluster.drain(cluster.c).contains("snapshot warm: moved"))
            try await until { try listFolder(cluster.c.layout.snapshots) == [] }
            try await cluster.finish(
                records.snapshots.restore(snapshot, overwritesVolumes: true, requestID: "back").operation)
            #expect(
                try await cluster.read(cluster.host(records.volumes.get(volume).status.node).path(volume)) == "data")
        }
    }

    @Test("a drain waits until a replica has been made again, and fails if no node can take it")
    func replica() async throws {
        try await AgentCluster.with { cluster in
            let id = try await cluster.addMachine("db", on: cluster.a, isReplicated: true)
            let first = try cluster.host(try await cluster.repositories.machines.get(id).status.replica?.node)
            let second = first === cluster.b ? cluster.c : cluster.b
            let removal = try await cluster.removal(of: first)
            let refusal = await #expect(throws: CoveyError.self) { try await removal.check(isSilent: false) }
            #expect(refusal?.message == "node \(first.name) still has the replica of vm db")
            let steps = try await cluster.drain(first)
            try #require(steps == ["replica db: moved"])
            #expect(try await cluster.repositories.machines.get(id).status.replica?.node == second.id)
            try await removal.check(isSilent: false)
            #expect(try await cluster.drain(second).joined().contains("the replica of vm db cannot move"))
        }
    }

    @Test("the drain of a node that is off says so, and a forced removal lists what is lost")
    func off() async throws {
        try await AgentCluster.with { cluster in
            let (c, records) = (cluster.c, cluster.repositories)
            _ = try await cluster.addVolume("data", on: c)
            let (only, copied) = (
                try await cluster.addImage("gold", on: c), try await cluster.addImage("copied", on: c)
            )
            _ = try await cluster.addMachine("user", on: cluster.b, image: "copied")
            try await cluster.b.awaitNote(.image, copied)
            let id = try await cluster.addMachine("web", on: c)
            try await cluster.stop(id)
            try await cluster.stop(c)
            _ = try await records.machines.updateSpec(id) { $0.hold = HostHold(boot: "boot", grace: .seconds(1)) }
            let stays = ["vm web", "volume data", "image gold"]
            let expected = stays.map { "\($0): \($0) cannot move: node c is off or cannot be reached" }
            #expect(try await cluster.drain(c).sorted() == (expected + ["image copied: moved"]).sorted())

            #expect(try await cluster.removal(of: c, force: true).perform() == stays)
            #expect(try await records.images.get(only).status.state == .failed)
            let kept = try await records.images.get(copied).status
            #expect(kept.state == .ready && kept.node == cluster.b.id)
        }
    }

    @Test("a kernel whose only copy is lost is fetched from its source by another node")
    func fetchedAgain() async throws {
        try await AgentCluster.with { cluster in
            let kernel = try await cluster.addKernel("only", on: cluster.c)
            try await cluster.stop(cluster.c)
            try removeTree(cluster.c.artifacts.path(kernel))
            let lost = try await cluster.removal(of: cluster.c, force: true).perform()
            #expect(lost == ["kernel only (it is fetched from its source again)"])
            try await until { try await cluster.repositories.kernels.get(kernel).status.node != nil }
            let status = try await cluster.repositories.kernels.get(kernel).status
            #expect(try status.state == .ready && fileExists(cluster.host(status.node).artifacts.path(kernel)))
        }
    }

    @Test("a lost image is failed while its source fails, and ready once any node has fetched it")
    func sourceFails() async throws {
        try await AgentCluster.with { cluster in
            let (images, offline) = (cluster.repositories.images, CoveyError(.unavailable, "the source is offline"))
            let id = try await cluster.addImage("only", on: cluster.c, from: .builtIn)
            try await cluster.stop(cluster.c)
            try removeTree(cluster.c.artifacts.path(id))
            let last = try cluster.host(max(cluster.a.id, cluster.b.id))
            try await cluster.stop(last)
            for host in cluster.hosts where host !== last { host.simulated.fail("image", with: offline) }
            try await cluster.removal(of: cluster.c, force: true).perform()
            try await until { try await images.get(id).status.state == .failed }
            #expect(try await images.get(id).status.lastError?.description.contains("the source is offline") == true)

            try await cluster.start(last)
            try await until { try await images.get(id).status.state == .ready }
            let status = try await images.get(id).status
            #expect(status.node == last.id && status.lastError == nil && fileExists(last.artifacts.path(id)))
        }
    }

    @Test("a copy on a silent node does not allow the removal of a working one")
    func silentHolder() async throws {
        try await AgentCluster.with { cluster in
            let (b, c) = (cluster.b, cluster.c)
            let image = try await cluster.addImage("gold", on: c)
            _ = try await cluster.addMachine("user", on: b, image: "gold")
            try await b.awaitNote(.image, image)
            let removal = try await cluster.removal(of: c)
            try await removal.check(isSilent: false)
            try await cluster.stop(b)
            let refusal = await #expect(throws: CoveyError.self) { try await removal.check(isSilent: false) }
            #expect(refusal?.message == "node c still has image gold")
        }
    }

    @Test(
        "a volume arrives whole after a crash at any step",
        arguments: ["transfer.sent", "transfer.installed", "transfer.released"])
    func crash(at point: String) async throws {
        let (died, death) = AsyncStream<Void>.makeStream()
        let faults = FaultPoints { reached in
            guard reached == point else { return }
            death.finish()
            throw FaultInjected(point: point)
        }
        try await AgentCluster.with(faults: faults) { cluster in
            let (b, c, records) = (cluster.b, cluster.c, cluster.repositories)
            let volume = try await cluster.addVolume("data", on: c)
            _ = try await records.transfers.request(.volume, "\(volume)", from: c.id, to: b.id)
            for await _ in died {}
            for host in [b, c] { try await cluster.stop(host) }
            for host in [b, c] { try await cluster.start(host) }
            try await until { try await records.transfers.list().items.isEmpty }
            #expect(try await records.volumes.get(volume).status.node == b.id && cluster.read(b.path(volume)) == "data")
            #expect(try await b.agent.leaks() + c.agent.leaks() == [] && !fileExists(c.path(volume)))
        }
    }

    @Test("a volume that is attached while it is copied stays, and its copy is removed")
    func attachedMeanwhile() async throws {
        let (died, death) = AsyncStream<Void>.makeStream()
        let faults = FaultPoints { reached in
            guard reached == "transfer.installed" else { return }
            death.finish()
            throw FaultInjected(point: reached)
        }
        try await AgentCluster.with(faults: faults) { cluster in
            let (b, c, records) = (cluster.b, cluster.c, cluster.repositories)
            let volume = try await cluster.addVolume("data", on: c)
            _ = try await records.transfers.request(.volume, "\(volume)", from: c.id, to: b.id)
            for await _ in died {}
            try await cluster.stop(b)
            _ = try await cluster.addMachine("web", on: c, volume: volume)
            try await cluster.start(b)
            try await until {
                try await records.transfers.get("\(volume)")?.state == .failed && !fileExists(b.path(volume))
            }
            #expect(try await records.volumes.get(volume).status.node == c.id && cluster.read(c.path(volume)) == "data")
        }
    }
}
