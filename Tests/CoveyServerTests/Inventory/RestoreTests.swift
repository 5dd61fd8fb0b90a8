import CoveyControl
import CoveyModel
import CoveyRepositories
import CoveyStorage
import CoveySystem
import CoveyTesting
import Logging
import Testing

@testable import CoveyNode
@testable import CoveyServer

@Suite("After a restore, the newest data wins", .timeLimit(.minutes(10)))
struct RestoreTests {
    @Test(
        "a VM that has moved is adopted where it runs, and nothing starts before every node has reported",
        arguments: [MigrationMode.cold, .live])
    func moved(_ mode: MigrationMode) async throws {
        try await AgentCluster.with { cluster in
            let (a, b, c) = (cluster.a, cluster.b, cluster.c)
            let volume = try await cluster.addVolume("data", on: a)
            let id = try await cluster.addMachine("web", on: a, volume: volume)
            let first = try await cluster.backup()
            try await cluster.migrate(id, to: b, mode)
            try await cluster.wait(id) { $0.status.phase == .running }
            let second = try await cluster.backup()
            try await cluster.migrate(id, to: c, mode)
            let (before, boots) = (try await cluster.wait(id) { $0.status.phase == .running }, cluster.boots(of: id))

            try await cluster.restore(first, starting: [a, b])
            try await until { try await cluster.repositories.restores.awaited()?.map(\.metadata.name) == ["c"] }
            await #expect(throws: CoveyError.self) { try await cluster.drain(b) }
            #expect(try await b.agent.leaks() == [] && cluster.vmms(of: id) == ["c"])
            #expect(try await cluster.context.shown([before]).first?.status.phase == .unknown)
            try await cluster.start(c)
            for next in [second, nil] {
                let after = try await cluster.wait(id) { $0.status.node == c.id && $0.status.phase == .running }
                #expect(after.status.pid == before.status.pid && after.status.move?.number == 2)
                #expect(cluster.vmms(of: id) == ["c"] && cluster.boots(of: id) == boots)
                #expect(try await cluster.repositories.volumes.get(volume).status.node == c.id)
                for host in cluster.hosts { #expect(try await host.agent.leaks() == []) }
                if let next { try await cluster.restore(next) }
            }
            try await cluster.migrate(id, to: a, .cold)
            try await cluster.wait(id) { $0.status.phase == .running }
            #expect(try [cluster.read(a.layout.disk(id)), cluster.read(a.path(volume))] == ["web", "data"])
            #expect(try await cluster.repositories.store.list("restore/").entries.isEmpty)
        }
    }

    @Test("a VM that has left a volume behind starts without it, and the volume keeps its data")
    func leftBehind() async throws {
        try await AgentCluster.with { cluster in
            let volume = try await cluster.addVolume("data", on: cluster.a)
            let id = try await cluster.addMachine("web", on: cluster.a, volume: volume)
            let backup = try await cluster.backup()
            try await cluster.stop(id)
            _ = try await cluster.repositories.volumes.detach(volume, from: id, requestID: "detach")
            try await cluster.start(id)
            try await cluster.migrate(id, to: cluster.b, .cold)
            try await cluster.wait(id) { $0.status.phase == .running }

            try await cluster.restore(backup)
            try await cluster.wait(id) { $0.status.phase == .running && $0.spec.volumes.isEmpty }
            try await cluster.stop(id)
            try await cluster.start(id)
            #expect(cluster.vmms(of: id) == ["b"])
            #expect(try await cluster.repositories.volumes.get(volume).spec.attachments.isEmpty)
            #expect(try cluster.read(cluster.a.path(volume)) == "data")
        }
    }

    @Test("a VM that was waiting for its volume's node starts where that volume has moved")
    func waiting() async throws {
        try await AgentCluster.with { cluster in
            let volume = try await cluster.addVolume("data", on: cluster.a)
            let first = try await cluster.addMachine("first", on: cluster.a, volume: volume)
            var spec = try await cluster.repositories.machines.get(first).spec
            try await cluster.delete(first)
            spec.placement = Placement()
            spec.placement?.nodeID = cluster.a.id
            let id = try await cluster.repositories.machines.create(
                .standard, name: "waiting", spec: spec, node: nil, requestID: "waiting"
            ).machine.metadata.id
            let backup = try await cluster.backup()
            let controller = PlacementController(
                cluster.repositories, node: cluster.a.id, now: AgentCluster.now,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            _ = try await controller.pass()
            try await cluster.wait(id) { $0.status.phase == .running }
            try await cluster.migrate(id, to: cluster.b, .cold)
            try await cluster.delete(id)

            try await cluster.restore(backup)
            try await until {
                _ = try await controller.pass()
                return try await cluster.repositories.machines.get(id).status.node == cluster.b.id
            }
            try await cluster.wait(id) { $0.status.phase == .running }
            #expect(try cluster.read(cluster.b.path(volume)) == "data")
        }
    }

    @Test("a VM that has failed over keeps its new disks, and the old ones can be recovered")
    func failedOver() async throws {
        try await AgentCluster.with { cluster in
            let a = cluster.a
            let volume = try await cluster.addVolume("data", on: a)
            let id = try await cluster.addMachine("db", on: a, volume: volume, isReplicated: true)
            try cluster.write("db", to: a.layout.disk(id))
            try cluster.write("lost row", to: a.path(volume))
            let backup = try await cluster.backup()
            let new = try await cluster.failOver(id)
            try cluster.write("new row", to: new.path(volume))
            try await cluster.restore(backup)
            try await cluster.wait(id) { $0.status.node == new.id && $0.status.phase == .running }
            #expect(try cluster.vmms(of: id) == [new.name] && cluster.read(new.path(volume)) == "new row")
            #expect(try await new.agent.leaks() == [])

            let (disk, data) = (try await a.leak(of: "vm db"), try await a.leak(of: "volume data"))
            #expect(data.tenant == "default" && data.modifiedAt != nil && data.size ?? ByteCount(0) > ByteCount(0))
            let taken = await #expect(throws: CoveyError.self) { try await a.agent.recover(data.id, as: nil, in: nil) }
            #expect(taken?.remedy == "choose another name with --as")
            #expect(try await a.agent.recover(data.id, as: "old", in: nil) == ResourceReference("volume", "old"))
            let recovered = try await cluster.repositories.volumes.get(.standard, "old")
            #expect(try recovered.status.state == .ready && cluster.read(a.path(recovered.metadata.id)) == "lost row")
            _ = try await a.agent.recover(disk.id, as: "old", in: nil)
            let old = try await cluster.repositories.machines.get(.standard, "old")
            #expect(old.spec.wanted == .stopped && old.spec.volumes.isEmpty && !old.spec.isHighlyAvailable)
            try await cluster.start(old.metadata.id)
            #expect(try cluster.read(a.layout.disk(old.metadata.id)) == "db")
            try await until { try await a.agent.leaks() == [] }
        }
    }

    @Test("a superseded disk is not used when the node with the newer one is lost")
    func newerIsLost() async throws {
        try await AgentCluster.with { cluster in
            let a = cluster.a
            let volume = try await cluster.addVolume("data", on: a)
            let id = try await cluster.addMachine("db", on: a, volume: volume, isReplicated: true)
            let backup = try await cluster.backup()
            let lost = try await cluster.failOver(id)
            try await cluster.start(a)
            try await until {
                let notes = try a.agent.node.notes
                return notes.read(.vm, "\(id)").newest > 0 && notes.read(.volume, "\(volume)").newest > 0
            }
            try await cluster.stop(lost)
            lost.simulated.reboot(as: "off")
            try await cluster.restore(backup, starting: cluster.hosts.filter { $0 !== lost })
            try await cluster.repositories.restores.excuse(lost.id)
            let machine = try await cluster.wait(id) {
                $0.status.conditions.contains { $0.type == .diskMissing }
            }
            #expect(machine.status.lastError?.code == .notFound || machine.status.lastError?.code == .conflict)
            // Each is listed twice if the lost node had time to send a replica here.
            try await until { Set(try await a.agent.leaks().compactMap(\.resource)) == ["vm db", "volume data"] }
            try await cluster.stop(id)
            try await cluster.request(id, .startMachine, expecting: .failed) { $0.wantStart(cold: false) }
            #expect(cluster.vmms(of: id) == [])
        }
    }

    @Test("what was deleted since the backup is failed, and a VM gets no blank disk")
    func deleted() async throws {
        try await AgentCluster.with { cluster in
            let (b, records) = (cluster.b, cluster.repositories)
            let (volume, image) = (
                try await cluster.addVolume("data", on: b), try await cluster.addImage("gold", on: b)
            )
            let (kernel, id) = (try await cluster.addKernel("old", on: b), try await cluster.addMachine("web", on: b))
            let snapshot = try await cluster.addSnapshot("warm", of: id)
            let backup = try await cluster.backup()
            try await cluster.delete(id)
            try await cluster.finish(
                records.volumes.requestRemoval(volume, disposal: .purge, node: b.id, requestID: "1").operation)
            try await cluster.finish(
                records.snapshots.requestRemoval(snapshot, node: b.id, requestID: "2", disposal: .purge).operation)
            try await cluster.finish(records.images.requestRemoval(image, node: b.id, requestID: "3").operation)
            try await cluster.finish(records.kernels.requestRemoval(kernel, node: b.id, requestID: "4").operation)
            try await cluster.restore(backup)

            let restored = cluster.repositories
            #expect(try await restored.volumes.get(volume).status.state == .failed)
            #expect(try await restored.snapshots.get(snapshot).status.state == .failed)
            #expect(try await restored.images.get(image).status.state == .failed)
            // The kernel has a source, from which it is fetched again.
            try await until { try await restored.kernels.get(kernel).status.state == .ready }
            let owner = try cluster.host(try await restored.kernels.get(kernel).status.node)
            #expect(fileExists(owner.artifacts.path(kernel)))
            let growth = try await restored.volumes.requestGrowth(volume, to: .mebibytes(1), node: b.id, requestID: "6")
            #expect(try await cluster.finish(growth.operation, expecting: .failed)?.code == .notFound)
            try await cluster.stop(id)
            let error = try await cluster.request(id, .startMachine, expecting: .failed) { $0.wantStart(cold: true) }
            #expect(error?.description.contains("no node has the current root disk of vm web") == true)
            #expect(cluster.vmms(of: id) == [] && !fileExists(b.layout.disk(id)))
            try await cluster.delete(id)
            try await cluster.finish(restored.volumes.requestRemoval(volume, node: b.id, requestID: "5").operation)
        }
    }

    @Test("a VM whose root disk has vanished does not start on a new one")
    func vanished() async throws {
        try await AgentCluster.with { cluster in
            let id = try await cluster.addMachine("web", on: cluster.a)
            try await cluster.stop(id)
            try removeFile(cluster.a.layout.disk(id))
            let error = try await cluster.request(id, .startMachine, expecting: .failed) { $0.wantStart(cold: false) }
            #expect(error?.code == .notFound && !fileExists(cluster.a.layout.disk(id)))
        }
    }

    @Test("what was created since the backup is quarantined, survives restarts, and can be recovered")
    func created() async throws {
        try await AgentCluster.with { cluster in
            let b = cluster.b
            let backup = try await cluster.backup()
            let (image, kernel) = (
                try await cluster.addImage("late", on: b), try await cluster.addKernel("late", on: b)
            )
            _ = try await cluster.addVolume("late", on: b)
            let id = try await cluster.addMachine("late", on: b, image: "late")
            _ = try await cluster.addSnapshot("late", of: id)
            try await cluster.restore(backup)
            try await cluster.stop(b)
            try await cluster.start(b)
            try await cluster.addImage("after-the-sweep", on: b)
            #expect(fileExists(b.artifacts.path(image)) && fileExists(b.artifacts.path(kernel)))
            #expect(cluster.vmms(of: id) == ["b"])

            let disk = try await b.leak(of: "vm late").id
            func refusal(_ body: () async throws -> Void) async -> String? {
                await #expect(throws: CoveyError.self) { try await body() }?.message
            }
            #expect(await refusal { try await b.agent.purge("image:\(image)") }?.hasSuffix("\(disk) needs it") == true)
            #expect(
                await refusal { _ = try await b.agent.recover(disk, as: nil, in: nil) } == "a VMM is still using it")
            for leak in try await b.agent.leaks() where leak.resource == nil { try await b.agent.purge(leak.id) }
            #expect(await refusal { _ = try await b.agent.recover(disk, as: nil, in: nil) }?.contains("image") == true)
            for kind in ["image", "kernel", "volume", "snapshot", "vm"] {
                let recovered = try await b.agent.recover(try await b.leak(of: "\(kind) late").id, as: nil, in: nil)
                #expect(recovered == ResourceReference(kind, "late"))
            }
            #expect(try await b.agent.leaks() == [])
            let machine = try await cluster.repositories.machines.get(.standard, "late").metadata.id
            try await cluster.start(machine)
            #expect(try cluster.read(b.layout.disk(machine)) == "late")
            let content = try await cluster.repositories.snapshots.get(.standard, "late").spec.content
            try await cluster.finish(
                cluster.repositories.machines.create(
                    .standard, name: "copy", spec: content, node: b.id, requestID: "copy"
                )
                .operation)
        }
    }

    @Test("a deleted image stays on a node while a quarantined disk needs it")
    func backing() async throws {
        try await AgentCluster.with { cluster in
            let b = cluster.b
            let image = try await cluster.addImage("gold", on: b)
            let backup = try await cluster.backup()
            try await cluster.stop(try await cluster.addMachine("late", on: b, image: "gold"))
            try await cluster.restore(backup)
            try await cluster.finish(
                cluster.repositories.images.requestRemoval(image, node: b.id, requestID: "rm").operation)
            for resource in ["vm late", "image gold"] {
                #expect(fileExists(b.artifacts.path(image)))
                try await b.agent.purge(try await b.leak(of: resource).id)
            }
            #expect(try await b.agent.leaks() == [] && !fileExists(b.artifacts.path(image)))
        }
    }

    @Test("the replica of a VM without a record is quarantined as a disk and a volume")
    func replica() async throws {
        try await AgentCluster.with { cluster in
            let backup = try await cluster.backup()
            let volume = try await cluster.addVolume("data", on: cluster.a)
            let id = try await cluster.addMachine("db", on: cluster.a, volume: volume, isReplicated: true)
            let holder = try cluster.host(try await cluster.repositories.machines.get(id).status.replica?.node)
            try await holder.awaitNote(.vm, id)
            try await cluster.restore(backup)
            for resource in ["vm db", "volume data"] {
                _ = try await holder.agent.recover(try await holder.leak(of: resource).id, as: nil, in: nil)
            }
            let recovered = try await cluster.repositories.volumes.get(.standard, "data").metadata.id
            #expect(try cluster.read(holder.path(recovered)) == "data" && listFolder(holder.layout.copies) == [])
        }
    }

    @Test("a replica that the backup does not know is quarantined if the VM's node is lost")
    func strayReplica() async throws {
        try await AgentCluster.with { cluster in
            let id = try await cluster.addMachine("db", on: cluster.a, isReplicated: true)
            let first = try cluster.host(try await cluster.repositories.machines.get(id).status.replica?.node)
            let second = first === cluster.b ? cluster.c : cluster.b
            let backup = try await cluster.backup()
            let steps = try await cluster.drain(first)
            try #require(steps == ["replica db: moved"])
            try await second.awaitNote(.vm, id)
            try await cluster.restore(backup, starting: [first, second])
            try await cluster.repositories.restores.excuse(cluster.a.id)
            try await until { try await second.agent.leaks().map(\.resource) == ["vm db"] }
        }
    }

    @Test("an image that was unfinished at the time of the backup is kept, although it cannot be built again")
    func unfinishedImage() async throws {
        try await AgentCluster.with { cluster in
            let id = try await cluster.addImage("gold", on: cluster.b)
            try await cluster.stop(cluster.b)
            try await cluster.repositories.images.updateStatus(id) { $0.state = .pending }
            cluster.b.simulated.fail("image", with: CoveyError(.conflict, "its source is gone"))
            try await cluster.restore(cluster.backup())
            try await until { try await cluster.repositories.images.get(id).status.state == .ready }
            #expect(fileExists(cluster.b.artifacts.path(id)))
        }
    }

    @Test("a snapshot that was unfinished at the time of the backup keeps its contents", arguments: [false, true])
    func unfinishedSnapshot(stopsAfterwards: Bool) async throws {
        try await AgentCluster.with { cluster in
            let (b, id) = (cluster.b, try await cluster.addMachine("web", on: cluster.b))
            try await cluster.stop(b)
            let made = try await cluster.repositories.snapshots.create(
                of: id, name: "warm", drivers: [.qemu], requestID: "warm")
            let (backup, snapshot) = (try await cluster.backup(), made.snapshot.metadata.id)
            try await cluster.start(b)
            try await cluster.finish(made.operation)
            try await b.awaitNote(.snapshot, snapshot)
            let taken = try await cluster.repositories.snapshots.get(snapshot).status
            try cluster.write("later", to: b.layout.disk(id))
            if stopsAfterwards { try await cluster.stop(id) }

            try await cluster.restore(backup)
            try await cluster.finish(made.operation)
            #expect(try await cluster.repositories.snapshots.get(snapshot).status == taken)
            let layers = try readText("\(b.layout.snapshotDisk(snapshot.template)).layers").split(separator: "\n")
            #expect(try layers.map { try cluster.read("\($0).raw") } == ["web"])
        }
    }

    @Test("a kernel that was unfinished at the time of the backup is kept, although its source is gone")
    func unfinishedKernel() async throws {
        try await AgentCluster.with { cluster in
            try await cluster.stop(cluster.b)
            let spec = KernelSpec(
                source: "\(KernelSpec.imagePrefix)\(AgentCluster.ids.next(Image.self))", isDefault: false)
            let made = try await cluster.repositories.kernels.create(
                .standard, name: "bundled", spec: spec, node: cluster.b.id, requestID: "bundled")
            let path = cluster.b.artifacts.path(made.kernel.metadata.id)
            try makeFolder(path)
            try await cluster.restore(cluster.backup())
            try await cluster.finish(made.operation)
            #expect(fileExists(path))
        }
    }

    @Test("a copy of a volume that was unfinished at the time of the backup is kept, although its source is gone")
    func unfinishedVolume() async throws {
        try await AgentCluster.with { cluster in
            let (b, volumes) = (cluster.b, cluster.repositories.volumes)
            let source = try await cluster.addVolume("data", on: b)
            var spec = VolumeSpec(size: .kibibytes(256))
            spec.source = source
            let made = try await volumes.create(.standard, name: "copy", spec: spec, node: b.id, requestID: "copy")
            let id = made.volume.metadata.id
            try await cluster.finish(made.operation)
            try cluster.write("later", to: b.path(id))
            try await cluster.stop(b)
            try await volumes.updateStatus(id) { $0.state = .pending }
            try await volumes.remove(source)
            try await cluster.restore(cluster.backup())
            try await until { try await cluster.repositories.volumes.get(id).status.state == .ready }
            #expect(try cluster.read(b.path(id)) == "later")
        }
    }

    @Test("a node accepts no copy before it has compared its data with the restored records")
    func earlyCopy() async throws {
        try await AgentCluster.with { cluster in
            let id = try await cluster.addMachine("web", on: cluster.a)
            try await cluster.restore(cluster.backup(), starting: [cluster.a, cluster.b])
            let header = CopyHeader(machine: id, id: "early", base: nil, imageDigest: "")
            async let received: Void = cluster.b.agent.receiver.receive(header, from: cluster.a.id) {
                let isPending = try await cluster.repositories.restores.isPending()
                #expect(!isPending)
                return .end
            }
            try await until { try await cluster.repositories.restores.awaited()?.count == 1 }
            try await cluster.start(cluster.c)
            try await received
            #expect(fileExists("\(cluster.b.layout.copies)/\(id)"))
        }
    }

    @Test("a VM that has moved before its first run follows its volume")
    func neverRan() async throws {
        try await AgentCluster.with { cluster in
            let volume = try await cluster.addVolume("data", on: cluster.a)
            let model = try await cluster.repositories.machines.get(
                try await cluster.addMachine("model", on: cluster.a))
            var spec = MachineClone(of: model).spec
            (spec.source, spec.volumes) = (nil, [VolumeMount(volume: "data", volumeID: volume, path: "/data")])
            let made = try await cluster.repositories.machines.create(
                .standard, name: "new", spec: spec, node: cluster.a.id, requestID: "new")
            try await cluster.finish(made.operation)
            let (id, backup) = (made.machine.metadata.id, try await cluster.backup())
            try await cluster.migrate(id, to: cluster.b, .cold)
            try await cluster.restore(backup)
            try await cluster.start(id)
            #expect(cluster.vmms(of: id) == ["b"])
        }
    }

    @Test("runs, saved memory and sizes that have changed since the backup are taken over")
    func changed() async throws {
        try await AgentCluster.with { cluster in
            let a = cluster.a
            let (restarted, suspended) = (
                try await cluster.addMachine("one", on: a), try await cluster.addMachine("two", on: a)
            )
            let (attached, volume) = (
                try await cluster.addMachine("three", on: a), try await cluster.addVolume("data", on: a)
            )
            let backup = try await cluster.backup()
            try await cluster.stop(restarted)
            try await cluster.start(restarted)
            try await cluster.stop(suspended, suspends: true)
            let records = cluster.repositories
            try await cluster.finish(
                records.volumes.requestGrowth(volume, to: .mebibytes(1), node: a.id, requestID: "grow").operation)
            _ = try await records.volumes.attach(volume, to: attached, as: VolumeMount(volume: "data", path: "/data"))
            try await until { try !a.agent.node.notes.read(.vm, "\(attached)").mounts.isEmpty }
            let before = try await records.machines.get(restarted).status
            try await cluster.restore(backup)

            let adopted = try await cluster.wait(restarted) { $0.status.phase == .running }.status
            #expect(adopted.pid == before.pid && adopted.shape == before.shape)
            try await cluster.wait(suspended) { $0.status.phase == .running }
            #expect(cluster.boots(of: restarted) == 2 && cluster.boots(of: suspended) == 1)
            // The volume is free according to the records, so the VMM that had it must be gone.
            try await cluster.wait(attached) { $0.status.phase == .running && $0.status.runGeneration == 2 }
            let grown = try await cluster.repositories.volumes.get(volume)
            #expect(grown.spec.size == .mebibytes(1) && grown.status.size == .mebibytes(1))
            #expect(try await a.agent.leaks() == [] && a.simulated.violations() == [])
        }
    }

    @Test("saved memory is not resumed with a volume that the restored VM does not have")
    func otherVolumes() async throws {
        try await AgentCluster.with { cluster in
            let id = try await cluster.addMachine("web", on: cluster.a)
            try await cluster.stop(id)
            let backup = try await cluster.backup()
            let volume = try await cluster.addVolume("late", on: cluster.a)
            _ = try await cluster.repositories.volumes.attach(
                volume, to: id, as: VolumeMount(volume: "late", path: "/late"))
            try await cluster.start(id)
            try await cluster.stop(id, suspends: true)
            try await cluster.restore(backup)
            try await cluster.start(id)
            #expect(try await cluster.repositories.machines.get(id).status.volumes == [])
            #expect(try cluster.boots(of: id) == 3 && cluster.read(cluster.a.layout.disk(id)) == "web")
        }
    }

    @Test("what a drain has moved is found, and the drained node need not return")
    func drained() async throws {
        try await AgentCluster.with { cluster in
            let c = cluster.c
            let (volume, image) = (
                try await cluster.addVolume("data", on: c), try await cluster.addImage("gold", on: c)
            )
            let id = try await cluster.addMachine("web", on: c)
            let snapshot = try await cluster.addSnapshot("warm", of: id)
            let backup = try await cluster.backup()
            #expect(try await cluster.drain(c).allSatisfy { $0.hasSuffix(": moved") })
            try await cluster.restore(backup, starting: [cluster.a, cluster.b])
            let records = cluster.repositories
            #expect(try await records.moves.stranded(on: c.id, isConfirmed: true).isEmpty)
            try await records.restores.excuse(c.id)
            try await until { try await !records.restores.isPending() }
            #expect(try await cluster.removal(of: c, force: true).perform() == [])
            try await cluster.wait(id) { $0.status.phase == .running }
            #expect(
                try await cluster.read(cluster.host(records.volumes.get(volume).status.node).path(volume)) == "data")
            #expect(try await fileExists(cluster.host(records.images.get(image).status.node).artifacts.path(image)))
            #expect(try await records.snapshots.get(snapshot).status.state == .ready && cluster.vmms(of: id).count == 1)
        }
    }
}
