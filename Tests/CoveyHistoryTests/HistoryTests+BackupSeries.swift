import CoveyHistories
import CoveyModel
import Synchronization
import Testing

// A volume's backups outlive its VM.
extension HistoryTests {
    private func stack(_ version: Int, _ keys: String = "") -> String {
        """
        stack: shop
        volumes:
          data: { size: 16M }
        machines:
          db: { image: img, memory: 128M, disk: 32M, args: [sleep, v\(version)], volumes: ["data:/data"]\(keys) }
        """
    }

    @Test("apply declares a schedule, a replacement keeps it and the failover options, and old backups expire")
    func backupsOfReplaced() async throws {
        try await Scenario.with { scenario in
            #expect(try await scenario.apply(stack(1, ", backupEvery: 1m"), exits: 2).contains("backupKeep"))
            let unknown = stack(1, ", backupEvery: 1m, backupKeep: 2, backupStore: none")
            #expect(try await scenario.apply(unknown, exits: 3).contains("backup store none"))
            try await scenario.apply(stack(1, ", backupEvery: 1m, backupKeep: 2"))
            try await scenario.covey("vm set db --ha --replicate 1h")
            try await scenario.until("two backups") { _ in try await scenario.backups().count == 2 }
            let old = try await scenario.machine("db")
            try await scenario.apply(stack(2, ", backupEvery: 1m, backupKeep: 2"))
            let new = try await scenario.machine("db")
            #expect(new.metadata.id != old.metadata.id)
            #expect(new.spec.backups == old.spec.backups)
            #expect(new.spec.replicationInterval == .seconds(3600))
            try await scenario.until("the old ones expire") { _ in
                try await scenario.backups().map(\.vmID) == [new.metadata.id, new.metadata.id]
            }
            try await scenario.apply(stack(2))
            #expect(try await scenario.machine("db").spec.backups == nil)
            #expect(try await scenario.volume("data").status.backups == nil)
        }
    }

    @Test("a replacement counts the backup of its volume as its own only while it has that volume")
    func backupAfterDetach() async throws {
        try await Scenario.with { scenario in
            try await scenario.apply(stack(1, ", backupEvery: 1h, backupKeep: 2"))
            try await scenario.until("it is backed up") { $0.machines.contains { $0.holds(.backedUp) } }
            try await scenario.fleet.pass(.seconds(2))
            try await scenario.apply(stack(2, ", backupEvery: 1h, backupKeep: 2"))
            let new = try await scenario.machine("db").metadata.id
            try await scenario.fleet.pass(.seconds(10))
            #expect(try await !scenario.backups().map(\.vmID).contains(new))
            try await scenario.covey("volume detach data db")
            try await scenario.until("it has its own") { _ in try await scenario.backups().map(\.vmID).contains(new) }
        }
    }

    @Test("a service's schedule covers each of its VMs, and one that is scaled away is backed up first")
    func backupsOfService() async throws {
        try await Scenario.with { scenario in
            try await scenario.covey(
                "service create --name db --min-ready 2s \(Scenario.size) --volume data:/data img")
            try await scenario.covey("backup schedule db --every 1h --keep 1")
            try await scenario.covey("service update db --replicas 2")
            try await scenario.until("both are backed up") { $0.machines.count { $0.holds(.backedUp) } == 2 }
            #expect(try await scenario.covey("backup create db").split(separator: "\n").count == 2)
            #expect(try await scenario.backups("db").count == 4)
            let second = try await scenario.writer(of: "db-data-2")
            #expect(
                try await scenario.covey("backup schedule \(second.metadata.name) --off", exits: 4).contains(
                    "service db"))
            try await scenario.write("last", to: second)
            try await scenario.covey("service update -d db --replicas 1")
            try await scenario.until("it is gone") { $0.machines.count == 1 }
            #expect(try await scenario.volume("db-data-2").status.backups?.unsavedSince == nil)
            let last = try #require(try await scenario.backups("db").last)
            try await scenario.covey("backup restore \(last.id) --as back")
            #expect(try await scenario.read(try await scenario.machine("back")) == "last")
            try await scenario.covey("backup schedule db --off")
            let records = try await scenario.records
            #expect(records.machines.allSatisfy { $0.spec.backups == nil })
            #expect(records.volumes.allSatisfy { $0.status.backups == nil })
        }
    }

    @Test("a restore into a service is refused if its volume is at another path, where it would keep newer data")
    func restoreAtOtherPath() async throws {
        try await Scenario.with { scenario in
            for name in ["old", "log"] { try await scenario.covey("volume create \(name) --size 16M") }
            try await scenario.covey("vm create --name was \(Scenario.size) --volume old:/old --volume log:/log img")
            let backup = try await scenario.covey("backup create was").split(separator: "\n")[0]
            try await scenario.covey(
                "service create --name db --min-ready 2s \(Scenario.size) --volume data:/data --volume logs:/log img")
            try await scenario.write("newer", to: scenario.writer(of: "db-data-1"))
            let refusal = try await scenario.covey("backup restore \(backup) --service db", exits: 4)
            #expect(refusal.contains("/old"))
            #expect(try await scenario.read(scenario.writer(of: "db-data-1")) == "newer")
            #expect(try await scenario.trash().isEmpty)
        }
    }

    @Test("a stopped VM is backed up again when its backup is removed, or its store is replaced")
    func backupsOfStopped() async throws {
        try await Scenario.with { scenario in
            for line in [
                "vm create --name db \(Scenario.size) img", "vm stop db", "backup schedule db --every 1h --keep 1",
            ] {
                try await scenario.covey(line)
            }
            let first = try await scenario.eventually("a backup") { _ in try await scenario.backups().first }
            try await scenario.covey("backup rm \(first.id)")
            try await scenario.until("another") { _ in try await !scenario.backups().isEmpty }
            try await scenario.addStore(at: "elsewhere")
            try await scenario.until("one in the new store") { _ in try await !scenario.backups().isEmpty }
            try await scenario.until("it says so") { $0.machines.allSatisfy { $0.holds(.backedUp) } }
        }
    }

    @Test("so is one whose restored record names a backup that has been removed")
    func backupsOfRestored() async throws {
        try await Scenario.with { scenario in
            let fleet = scenario.fleet
            for line in [
                "vm create --name db \(Scenario.size) img", "vm stop db", "backup schedule db --every 1h --keep 1",
            ] {
                try await scenario.covey(line)
            }
            try await scenario.until("it is backed up") { $0.machines.allSatisfy { $0.holds(.backedUp) } }
            try await scenario.covey("cluster backup \(fleet.directory)/records")
            try await scenario.covey("backup schedule db --off")
            for backup in try await scenario.backups() { try await scenario.covey("backup rm \(backup.id)") }
            for host in fleet.hosts { try await fleet.apply(.stopDaemon, to: host) }
            try await fleet.restore("\(fleet.directory)/records", on: "a")
            for host in fleet.hosts { try await fleet.apply(.start, to: host) }
            try await fleet.pass(.seconds(60))
            #expect(try await scenario.backups().count == 1)
        }
    }

    @Test("a restored stack and volume lose their backup status only if the backup is gone", arguments: [true, false])
    func backupsOfRestoredStack(isRemoved: Bool) async throws {
        try await Scenario.with { scenario in
            let fleet = scenario.fleet
            try await scenario.apply("stack: shop\nmachines:\n  app: { image: img, memory: 128M, disk: 32M }\n")
            for line in [
                "volume create data --size 16M", "vm create --name db \(Scenario.size) --volume data:/data img",
                "vm stop db", "backup schedule db --every 10h --keep 1",
                "backup schedule --stack shop --every 10h --keep 1",
            ] { try await scenario.covey(line) }
            let ofStack = try await scenario.eventually("the stack's backup") { _ in
                try await scenario.backups("--stack shop").first
            }
            try await scenario.until("db is backed up") { $0.machines.contains { $0.holds(.backedUp) } }
            let ofVolume = try #require(try await scenario.backups("db").first)
            try await scenario.covey("vm rm db")
            try await fleet.pass(.seconds(5))
            try await scenario.covey("cluster backup \(fleet.directory)/records")
            try await scenario.covey("backup schedule --stack shop --off")
            if isRemoved { for backup in [ofStack, ofVolume] { try await scenario.covey("backup rm \(backup.id)") } }
            for host in fleet.hosts { try await fleet.apply(.stopDaemon, to: host) }
            try await fleet.restore("\(fleet.directory)/records", on: "a")
            // The first comparison cannot store its result.
            let etcd = try #require(fleet as? SimulatedFleet).etcd
            etcd.fullFor.withLock { $0 = "stack" }
            for host in fleet.hosts { try await fleet.apply(.start, to: host) }
            try await fleet.pass(.seconds(20))
            #expect(try await scenario.backups("--stack shop").map(\.id) == (isRemoved ? [] : [ofStack.id]))
            etcd.fullFor.withLock { $0 = nil }
            try await fleet.pass(.seconds(120))
            let ids = try await scenario.backups("--stack shop").map(\.id)
            #expect(ids.count == 1)
            #expect(ids.contains(ofStack.id) != isRemoved)
            let volume = try #require(try await scenario.volume("data").status.backups)
            #expect((volume.unsavedSince != nil) == isRemoved)
        }
    }

    @Test("a volume with unsaved writes and no VM is reported until its schedule is removed")
    func backupsWithoutMachine() async throws {
        try await Scenario.with { scenario in
            for line in [
                "volume create data --size 16M", "vm create --name db \(Scenario.size) --volume data:/data img",
                "backup schedule db --every 1m --keep 1",
            ] { try await scenario.covey(line) }
            #expect(try await scenario.covey("volume unprotect data --backups", exits: 4).contains("vm db"))
            try await scenario.covey("vm rm -f db")
            let warning = "volume data has writes that no backup has"
            #expect(try await !scenario.covey("cluster status").contains(warning))
            try await scenario.fleet.pass(.seconds(125))
            #expect(try await scenario.covey("cluster status").contains(warning))
            try await scenario.covey("volume unprotect data --backups")
            #expect(try await !scenario.covey("cluster status").contains(warning))
        }
    }
}
