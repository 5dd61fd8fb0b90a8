import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Testing

@testable import CoveyNode

@Suite("Restored records delete nothing, and change no membership", .timeLimit(.minutes(10)))
struct OutdatedRecordTests {
    @Test("a TTL or --rm that applied at the time of the backup keeps the VM, and an event says so")
    func lifetimes() async throws {
        try await AgentCluster.with { cluster in
            let a = cluster.a
            let machines = cluster.repositories.machines
            let expiring = try await cluster.addMachine("ttl", on: a)
            let removed = try await cluster.addMachine("rm", on: a)
            try await cluster.stop(removed)
            try await cluster.stop(a)
            _ = try await machines.updateSpec(expiring) { $0.expiresAt = AgentCluster.now() }
            _ = try await machines.updateSpec(removed) { $0.removeWhenStopped = true }
            try await cluster.restore(cluster.backup())

            try await cluster.wait(expiring) { $0.status.phase == .stopped && $0.status.suspended != nil }
            for (id, name) in [(expiring, "ttl"), (removed, "rm")] {
                try await cluster.start(id)
                #expect(try cluster.read(a.layout.disk(id)) == name)
            }
            let events = try await cluster.repositories.events.list(.standard).items.map(\.message)
            #expect(events.contains("the store was restored, so its TTL will suspend it instead of deleting it"))
            #expect(events.contains("the store was restored, so it is kept when it stops"))
        }
    }

    @Test("a restored retention count expires none of the backups that exist")
    func backupRetention() async throws {
        try await AgentCluster.with { cluster in
            let machines = cluster.repositories.machines
            let id = try await cluster.addMachine("db", on: cluster.a)
            try await cluster.stop(cluster.a)
            let before = AgentCluster.now()
            _ = try await machines.updateSpec(id) {
                $0.backups = try BackupSchedule(store: "s", every: .seconds(3600), keep: 1, since: before)
            }
            try await cluster.restore(cluster.backup())
            #expect(try #require(try await machines.get(id).spec.backups?.retainsBefore) >= before)
        }
    }

    @Test("a backup store that was replaced or removed since the backup does not return")
    func backupStores() async throws {
        try await AgentCluster.with { cluster in
            func add(_ name: String, at path: String, in tenant: Tenant = .standard) async throws {
                let stores = cluster.repositories.backupStores
                var files = BackupCredentials.Files()
                files.password = "password of \(path)"
                let spec = BackupStoreSpec(location: .directory("/\(path)"), mayReachHost: true)
                let access = try BackupAccess(
                    store: stores.plan(tenant, name: name, spec: spec),
                    credentials: BackupCredentials(files, for: spec.location))
                _ = try await stores.add(access, replaces: true, requestID: path) { BackupStoreStatus() }
            }
            try await add("replaced", at: "old")
            try await add("removed", at: "gone")
            let backup = try await cluster.backup()
            try await add("replaced", at: "new")
            try await cluster.repositories.backupStores.remove(.standard, "removed", requestID: "rm")
            try await cluster.repositories.tenants.create(Tenant("later"))
            try await add("foreign", at: "other", in: Tenant("later"))
            try await cluster.restore(backup)

            let stores = cluster.repositories.backupStores
            #expect(try await stores.list().items.map(\.spec.location) == [.directory("/new")])
            let access = try await stores.access(to: stores.single("replaced", in: .standard))
            #expect(access.credentials.password == "password of new")
            #expect(try await cluster.repositories.store.list("credentials/").entries.count == 1)
        }
    }

    @Test("a VM that was taken from a pool since the backup is not handed out again")
    func pool() async throws {
        try await AgentCluster.with { cluster in
            let snapshot = try await cluster.addSnapshot("warm", of: try await cluster.addMachine("web", on: cluster.a))
            let pool = try await cluster.repositories.pools.create(
                .standard, name: "ci", spec: PoolSpec(snapshot: snapshot, snapshotName: "warm", size: 1),
                requestID: "pool")
            func take(as name: String) async throws -> MachineID {
                try await until {
                    try await cluster.repositories.machines.list().items.contains { $0.isReadyInPool(boot: nil) }
                }
                let taken = try #require(try await cluster.repositories.pools.take(pool, as: name, requestID: name))
                try await cluster.finish(taken.operation)
                return taken.machine.metadata.id
            }
            try await until { try await cluster.repositories.pools.get(pool.metadata.id).status.ready == 1 }
            let backup = try await cluster.backup()
            let first = try await take(as: "first")
            try await cluster.restore(backup)
            #expect(try await take(as: "second") != first)
            let kept = try await cluster.wait(first) { $0.status.phase == .stopped }
            #expect(kept.spec.pool == nil && kept.status.suspended != nil)
        }
    }

    @Test("a schedule no longer deletes the snapshots of the backup, and newer tasks keep their output")
    func retention() async throws {
        try await AgentCluster.with { cluster in
            let id = try await cluster.addMachine("web", on: cluster.a)
            let labels = [SnapshotSchedule.label: "\(id)"]
            let made = try await cluster.repositories.snapshots.create(
                of: id, name: "old", labels: labels, drivers: [.qemu], requestID: "old")
            try await cluster.finish(made.operation)
            let backup = try await cluster.backup()
            try await cluster.stop(cluster.a)
            let output = "\(cluster.a.layout.tasks)/\(AgentCluster.ids.next(Node.self))/1"
            try makeFolder(output)
            try await cluster.restore(backup)
            try await cluster.a.agent.taskOutputs.sweep()
            #expect(fileExists(output))
            #expect(try await cluster.repositories.snapshots.get(made.snapshot.metadata.id).metadata.labels == [:])
        }
    }

    @Test("access that was revoked since the backup stays revoked, and none is left to what the backup lacks")
    func access() async throws {
        try await AgentCluster.with { cluster in
            let store = cluster.repositories.store
            let revoked: [StoreKey] = ["access/of/default/token/old", "access/of/-/grant/admin/old"]
            let newer: StoreKey = "access/of/default/token/new"
            let orphans: [StoreKey] = ["access/of/late/token/ci", "shared/image/\(AgentCluster.ids.next(Image.self))"]
            _ = try await store.transact(Transaction(success: revoked.map { .put($0, []) }))
            let backup = try await cluster.backup()
            let changes: [StoreOperation] = revoked.map { .delete($0) } + (orphans + [newer]).map { .put($0, []) }
            _ = try await store.transact(Transaction(success: changes))
            try await cluster.restore(backup)
            #expect(try await store.get(all: revoked + orphans + [newer]).entries.compactMap { $0?.key } == [newer])
        }
    }

    @Test("a node that has joined since the backup stays, and has the VM that moved there")
    func joined() async throws {
        try await AgentCluster.with { cluster in
            try await cluster.stop(cluster.c)
            try await cluster.removal(of: cluster.c).perform()
            let id = try await cluster.addMachine("web", on: cluster.a)
            let backup = try await cluster.backup()
            try await cluster.start(cluster.c)
            try await cluster.migrate(id, to: cluster.c, .live)
            try await cluster.restore(backup, starting: [cluster.c, cluster.a, cluster.b])
            try await cluster.wait(id) { $0.status.node == cluster.c.id && $0.status.phase == .running }
            #expect(try cluster.boots(of: id) == 1 && cluster.read(cluster.c.layout.disk(id)) == "web")
        }
    }

    @Test("a node that has left stays out; what it lost is failed, and returns with it after another restore")
    func left() async throws {
        try await AgentCluster.with { cluster in
            let a = cluster.a
            let b = cluster.b
            let c = cluster.c
            let volume = try await cluster.addVolume("data", on: c)
            let moved = try await cluster.addMachine("moved", on: c)
            let lost = try await cluster.addMachine("lost", on: c, volume: volume)
            let backup = try await cluster.backup()
            try await cluster.migrate(moved, to: b, .cold)
            try await cluster.powerOff(c)
            #expect(try await cluster.removeLost(c) == ["vm lost", "volume data"])
            try await cluster.restore(backup, starting: [a, b])
            try await until { try await !cluster.repositories.restores.isPending() }

            let records = cluster.repositories
            #expect(try await records.nodes.list().items.map(\.metadata.name).sorted() == ["a", "b"])
            #expect(try await records.store.list("node/\(c.id)/").entries.isEmpty)
            try await cluster.wait(moved) { $0.status.node == b.id && $0.status.phase == .running }
            #expect(
                try await records.machines.get(lost).status.conditions.map(\.type).contains(ConditionType.diskMissing))
            #expect(try await records.volumes.get(volume).status.state == .failed)
            try await cluster.delete(lost)
            try await cluster.finish(records.volumes.requestRemoval(volume, node: b.id, requestID: "rm").operation)

            try await cluster.start(c)
            try await cluster.restore(backup)
            try await cluster.wait(lost) { $0.status.node == c.id && $0.status.phase == .running }
            #expect(try [cluster.read(c.layout.disk(lost)), cluster.read(c.path(volume))] == ["lost", "data"])
        }
    }

    @Test("a repeated restore keeps the nodes only if the interrupted one did, and another cluster's never does")
    func interrupted() async throws {
        try await AgentCluster.with { cluster in
            for host in cluster.hosts { try await cluster.stop(host) }
            let backup = try await cluster.backup()
            var summary = BackupSummary()
            try summary.take(backup)
            let other = try await Repositories.open(
                MemoryStore(incarnation: "other"), ids: AgentCluster.ids, now: AgentCluster.now)
            try await other.nodes.formCluster(id: "other")
            try await other.nodes.register(.simulated("a", id: cluster.a.id))
            for (store, kept) in [
                (cluster.repositories.store, StoreRestore.Kept.accessAndNodes), (other.store, .nothing),
            ] {
                for _ in 0..<2 {
                    let restore = try await StoreRestore(of: summary, into: store, by: cluster.a.id)
                    #expect(restore.kept == kept)
                    var decoder = BackupDecoder()
                    try await restore.begin()
                    try await restore.write(try decoder.take(backup))
                }
            }
        }
    }
}
