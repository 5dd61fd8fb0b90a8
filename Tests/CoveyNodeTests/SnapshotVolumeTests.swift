import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import CoveyVMM
import Synchronization
import Testing

@testable import CoveyNode

/// The running VM `db`, whose volumes `data` and `wal` hold the text `old`.
private struct Database: Sendable {
    let rig: Rig
    let id: MachineID
    let mounts: [VolumeMount]
    var records: Repositories { rig.repositories }

    static func with(_ body: @escaping @Sendable (Database) async throws -> Void) async throws {
        try await Rig.with { rig in
            try rig.start()
            let mounts = [
                try await rig.addVolume("data", holding: "old"), try await rig.addVolume("wal", holding: "old"),
            ]
            let (machine, created) = try await rig.create("db") { $0.volumes = mounts }
            try await rig.complete(created)
            try await body(Database(rig: rig, id: machine.metadata.id, mounts: mounts))
            #expect(rig.host.violations().isEmpty)
        }
    }

    func request(_ name: String = "one") async throws -> CoveyModel.Operation {
        try await records.snapshots.create(of: id, name: name, drivers: [.qemu], requestID: "take-\(name)").operation
    }

    /// Takes a snapshot, and then changes the volumes.
    func take() async throws -> Snapshot {
        try await rig.complete(request())
        try write("new")
        return try await records.snapshots.get(.standard, "one")
    }

    func write(_ text: String) throws { for mount in mounts { try rig.write(text, to: mount) } }
    func read() throws -> [String] { try mounts.map(rig.read) }

    func stop(suspends: Bool = false) async throws {
        try await rig.complete(
            rig.want(id, suspends ? .suspendMachine : .stopMachine) { spec in
                spec.wanted = .stopped
                spec.suspends = suspends
            })
    }

    func revert(to snapshot: Snapshot, confirms: Bool = true) async throws -> CoveyModel.Operation {
        try await records.snapshots.restore(snapshot.metadata.id, overwritesVolumes: confirms, requestID: "revert")
            .operation
    }

    func restore(_ snapshot: Snapshot, as name: String) async throws -> (id: MachineID, operation: CoveyModel.Operation)
    {
        let made = try await records.machines.create(
            .standard, name: name, spec: snapshot.spec.content, node: rig.node, requestID: "restore-\(name)")
        return (made.machine.metadata.id, made.operation)
    }

    /// Checks that a new VM runs on its own copies, with a text.
    func expectCopies(in copy: MachineID, holding text: String = "old") async throws {
        let own = try await records.machines.get(copy).spec.volumes
        #expect(own.map(\.path) == ["/data", "/wal"] && own.allSatisfy(\.anonymous))
        #expect(try own.map(rig.read) == [text, text])
        let opened = try #require(rig.host.living(copy).first).plan.disks.map(\.path).suffix(2)
        #expect(Array(opened) == own.compactMap(\.volumeID).map(rig.path))
    }

    /// Lets the next agent die at a point while it carries out a request.
    func kill<T>(at point: String, during request: () async throws -> T) async throws -> T {
        await rig.kill()
        let (deaths, died) = AsyncStream<Void>.makeStream()
        try rig.start(faults: dieOnce(at: point) { died.finish() })
        let result = try await request()
        try await deaths.end()
        await rig.kill()
        return result
    }
}

@Suite("Snapshots of VMs with volumes", .timeLimit(.minutes(10))) struct SnapshotVolumeTests {
    @Test(
        "a snapshot has the volumes: a new VM gets copies, a revert puts them back, and deleting it frees them",
        arguments: ["running", "handed over", "paused", "suspended", "stopped"])
    func life(state: String) async throws {
        try await Database.with { db in
            let rig = db.rig
            switch state {
            case "handed over": rig.withoutOverlays()
            case "paused": try await rig.complete(rig.want(db.id, .pauseMachine) { $0.wanted = .paused })
            case "suspended", "stopped": try await db.stop(suspends: state == "suspended")
            default: break
            }
            let phase = try await db.records.machines.get(db.id).status.phase
            let snapshot = try await db.take()
            #expect(try await db.records.machines.get(db.id).status.phase == phase)
            #expect(rig.host.living(db.id).contains(where: \.cpusRun) == (phase == .running))
            #expect(snapshot.status.volumes.map(\.name) == ["data", "wal"])
            #expect((snapshot.status.memory == nil) == (state == "stopped"))
            #expect(try await db.records.volumes.list().items.count == 2)

            let copy = try await db.restore(snapshot, as: "copy")
            try await rig.complete(copy.operation)
            try await db.expectCopies(in: copy.id)
            for mount in try await db.records.machines.get(copy.id).spec.volumes { try rig.write("own", to: mount) }
            #expect(try db.read() == ["new", "new"])

            if state != "suspended" { try await db.stop() }
            try await rig.complete(db.revert(to: snapshot))
            #expect(try db.read() == ["old", "old"])
            try db.write("later")
            let second = try await db.restore(snapshot, as: "second")
            try await rig.complete(second.operation)
            try await db.expectCopies(in: second.id)

            try await rig.complete(
                db.records.snapshots.requestRemoval(
                    snapshot.metadata.id, node: rig.node, requestID: "rm", disposal: .purge
                ).operation)
            #expect(try rig.snapshots() == [])
            try await db.expectCopies(in: copy.id, holding: "own")
        }
    }

    @Test("a snapshot whose volumes cannot be copied, or exceed the quota, leaves nothing", arguments: [true, false])
    func failed(byQuota: Bool) async throws {
        try await Database.with { db in
            if byQuota {
                let used = try await db.records.tenants.recount(.standard)[.storage] ?? 0
                try await db.records.tenants.setQuota(of: .standard) { $0[.storage] = used + 6000 }
            } else {
                db.rig.host.fail("duplicate", with: CoveyError(.exhausted, "the disk is full"))
            }
            let error = try await db.rig.wait(db.request()).status.error
            #expect(error?.message.contains(byQuota ? "storage quota" : "the disk is full") == true, "\(error as Any)")
            #expect(try await db.records.snapshots.list().items == [] && db.rig.snapshots() == [])
            #expect(try await db.records.machines.get(db.id).status.phase == .running)
        }
    }

    @Test("the node refuses a revert whose disks its trash cannot keep any more, unless it may discard them")
    func crowded() async throws {
        try await Database.with { db in
            let snapshot = try await db.take()
            try await db.stop()
            await db.rig.kill()
            try db.rig.start(diskLeft: { .gibibytes(1) })
            let error = try await db.rig.wait(db.revert(to: snapshot)).status.error
            #expect(error?.remedy?.contains("--discard") == true, "\(error as Any)")
            #expect(try db.read() == ["new", "new"])

            try await db.rig.complete(
                db.records.snapshots.restore(
                    snapshot.metadata.id, overwritesVolumes: true, disposal: .keepIfPossible, requestID: "discard"
                ).operation)
            #expect(try db.read() == ["old", "old"])
        }
    }

    @Test("the copies count against the storage quota until the snapshot is deleted")
    func charged() async throws {
        try await Database.with { db in
            try await db.records.tenants.setQuota(of: .standard) { $0[.storage] = 1 << 30 }
            let status = try await db.take().status
            let sizes = status.volumes.map(\.allocated.bytes) + [status.memory?.bytes ?? 0, status.disk?.bytes ?? 0]
            let charged = try await db.records.tenants.get(.standard).status.usage[.storage] ?? 0
            let id = try await db.records.snapshots.get(.standard, "one").metadata.id
            try await db.rig.complete(
                db.records.snapshots.requestRemoval(id, node: db.rig.node, requestID: "rm", disposal: .purge).operation)
            let left = try await db.records.tenants.get(.standard).status.usage[.storage] ?? 0
            #expect(sizes[0] > 0 && charged - left == sizes.reduce(0, +))
        }
    }

    @Test(
        "an interrupted snapshot copies the volumes again, since the guest has run",
        arguments: ["snapshot.volumes", "snapshot.disk"])
    func killed(point: String) async throws {
        try await Database.with { db in
            let operation = try await db.kill(at: point) { try await db.request() }
            try db.write("later")
            try db.rig.start()
            try await db.rig.complete(operation)
            let copy = try await db.restore(db.records.snapshots.get(.standard, "one"), as: "copy")
            try await db.rig.complete(copy.operation)
            try await db.expectCopies(in: copy.id, holding: "later")
        }
    }

    @Test("a revert needs a confirmation, and never overwrites a volume that the VM no longer has")
    func refusals() async throws {
        try await Database.with { db in
            let snapshot = try await db.take()
            try await db.stop()
            let unconfirmed = await #expect(throws: CoveyError.self) {
                try await db.revert(to: snapshot, confirms: false)
            }
            #expect(
                unconfirmed?.message.hasSuffix("the root disk of vm db, volume data (/data), volume wal (/wal)") == true
            )
            let wal = try #require(db.mounts[1].volumeID)
            _ = try await db.records.volumes.detach(wal, from: db.id, requestID: "detach")
            let detached = await #expect(throws: CoveyError.self) { try await db.revert(to: snapshot) }
            #expect(detached?.remedy?.contains("covey volume attach wal db:/wal") == true)
            try await db.rig.complete(db.rig.create("other") { $0.volumes = [db.mounts[1]] }.operation)
            let taken = await #expect(throws: CoveyError.self) { try await db.revert(to: snapshot) }
            #expect(taken?.message == "cannot revert vm db: volume wal is now attached to vm other")
            #expect(try db.read() == ["new", "new"])
        }
    }

    @Test("a damaged snapshot overwrites no disk, and starts no new VM", arguments: ["truncated", "missing", "root"])
    func damaged(_ damage: String) async throws {
        try await Database.with { db in
            let snapshot = try await db.take()
            try await db.stop()
            let wal = try #require(db.mounts[1].volumeID)
            let file = "\(db.rig.layout.snapshotVolumes(snapshot.metadata.id.template))/\(CopyName.volume(wal))"
            switch damage {
            case "truncated": try writeFileAtomically(file, Array("old".utf8))
            case "missing": try removeFile(file)
            default: db.rig.host.fail("verify", with: CoveyError(.corrupt, "a layer is truncated"))
            }
            let error = try await db.rig.wait(db.revert(to: snapshot)).status.error
            #expect(error?.code == .corrupt, "\(error as Any)")
            #expect(error?.message.contains(damage == "root" ? "a layer" : "its copy of volume wal") == true)
            try await db.rig.complete(db.rig.want(db.id, .startMachine) { $0.wantStart(cold: false) })
            #expect(try db.read() == ["new", "new"])
            guard damage != "root" else { return }
            let copy = try await db.restore(snapshot, as: "copy")
            #expect(try await db.rig.wait(copy.operation).status.error?.code == .corrupt)
        }
    }

    @Test("a revert that cannot stage its volumes changes no disk", arguments: ["full", "detached"])
    func unstaged(cause: String) async throws {
        try await Database.with { db in
            let snapshot = try await db.take()
            try await db.stop()
            await db.rig.kill()
            let operation = try await db.revert(to: snapshot)
            if cause == "full" {
                db.rig.host.fail("duplicate", with: CoveyError(.exhausted, "the disk is full"))
            } else {
                _ = try await db.records.volumes.detach(#require(db.mounts[1].volumeID), from: db.id, requestID: "d")
            }
            try db.rig.start()
            #expect(try await db.rig.wait(operation).status.error?.code == (cause == "full" ? .exhausted : .conflict))
            try await db.rig.complete(db.rig.want(db.id, .startMachine) { $0.wantStart(cold: false) })
            #expect(try db.read() == ["new", "new"])
            #expect(!fileExists(db.rig.layout.revert(db.id)))
        }
    }

    @Test(
        "an interrupted revert leaves all disks old or all new, even if it is called off and its snapshot deleted",
        arguments: ["revert.staged", "revert.committed", "revert.disk", "revert.volume"], [false, true])
    func killedRevert(point: String, isCalledOff: Bool) async throws {
        try await Database.with { db in
            let rig = db.rig
            let snapshot = try await db.take()
            try await db.stop()
            var operation: CoveyModel.Operation? = try await db.kill(at: point) { try await db.revert(to: snapshot) }
            if isCalledOff {
                try await rig.want(db.id, .stopMachine) { $0.wanted = .stopped }
                operation = try await db.records.snapshots.requestRemoval(
                    snapshot.metadata.id, node: rig.node, requestID: "rm", disposal: .purge
                ).operation
            }
            try rig.start()
            try await rig.complete(operation)
            if isCalledOff { try await rig.complete(rig.want(db.id, .startMachine) { $0.wantStart(cold: false) }) }
            let isReverted = !isCalledOff || point != "revert.staged"
            #expect(try db.read() == (isReverted ? ["old", "old"] : ["new", "new"]))
            // The VM stands on the snapshot's layer only if its root disk was reverted.
            #expect(fileExists("\(rig.layout.disk(db.id)).layers") == isReverted)
            #expect(!fileExists(rig.layout.revert(db.id)))
        }
    }

    @Test("an interrupted restore gives the new VM each volume once", arguments: ["restore.volume", "restore.filled"])
    func killedRestore(point: String) async throws {
        try await Database.with { db in
            let snapshot = try await db.take()
            let copy = try await db.kill(at: point) { try await db.restore(snapshot, as: "copy") }
            try db.rig.start()
            try await db.rig.complete(copy.operation)
            try await db.expectCopies(in: copy.id)
            #expect(try await db.records.volumes.list().items.count == 4)
        }
    }

    @Test("a new VM whose volumes exceed the quota is deleted with those that it got")
    func refusedRestore() async throws {
        try await Database.with { db in
            let snapshot = try await db.take()
            try await db.records.tenants.setQuota(of: .standard) { $0[.volumes] = 3 }
            let copy = try await db.restore(snapshot, as: "copy")
            #expect(try await db.rig.wait(copy.operation).status.error?.message.contains("volumes quota") == true)
            try await db.rig.eventually("only the original volumes are left") {
                try await db.records.volumes.list().items.count == 2
                    && listFolder("\(db.rig.folder)/volumes").count == 2
            }
        }
    }

    @Test("an exported snapshot has the volumes, in a format that older versions refuse; a pool refuses it")
    func exported() async throws {
        try await Database.with { db in
            let snapshot = try await db.take()
            let transfer = try #require(db.rig.current).snapshotTransfer
            let bytes = Mutex<[UInt8]>([])
            try await transfer.exportSnapshot(snapshot) { part in bytes.withLock { $0 += part } }
            let path = "\(db.rig.folder)/one.snapshot"
            try writeFileAtomically(path, bytes.withLock { $0 })
            let manifest = try await transfer.snapshotManifest(of: path)
            #expect(manifest.version == 2)
            let arrival = manifest.arrival(
                Rig.ids.next(Snapshot.self), name: "two", tenant: .standard, of: snapshot.spec.machine, on: db.rig.node)
            let imported = try await transfer.importSnapshot(arrival, from: path).snapshot
            let copy = try await db.restore(imported, as: "copy")
            try await db.rig.complete(copy.operation)
            try await db.expectCopies(in: copy.id)

            let pool = await #expect(throws: CoveyError.self) {
                try await db.records.pools.create(
                    .standard, name: "ci", spec: PoolSpec(snapshot: snapshot.metadata.id, snapshotName: "one", size: 1),
                    requestID: "pool")
            }
            #expect(pool?.message == "snapshot one contains volume data, which a pool cannot use")
        }
    }
}
