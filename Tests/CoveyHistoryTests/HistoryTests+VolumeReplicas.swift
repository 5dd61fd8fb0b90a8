import CoveyHistories
import CoveyModel
import Testing

// A volume's replica outlives its VM.
extension HistoryTests {
    @Test("a container that waits for room on its volume's node is placed elsewhere once that node is removed")
    func waitingForRemovedNode() async throws {
        try await Scenario.with { scenario in
            for line in [
                "volume create data --size 16M --node c", "node set c --overcommit memory=0.001",
                "vm create --no-start --claim-at-start --name db \(Scenario.size) --volume data:/data img",
            ] { try await scenario.covey(line) }
            try await scenario.simulated.launch(["vm", "start", "db"], on: "a")
            try await scenario.powerOff("c")
            try await scenario.covey("volume detach data db")
            try await scenario.until("c is removed") { _ in try await scenario.attempt("node rm --force c").code == 0 }
            try await scenario.until("db runs") { $0.machines.first?.status.phase == .running }
        }
    }

    private static let service =
        "service create -d --name db --min-ready 2s \(Scenario.size) --volume data:/data --ha"
    private static let machine = "vm create --name db \(Scenario.size) --volume data:/data --ha --replicate 1h img"

    /// A replicated VM whose last write is in no replica yet.
    private func database(_ scenario: Scenario) async throws -> VirtualMachine {
        try await scenario.covey("volume create data --size 16M")
        try await scenario.covey(Self.machine)
        let machine = try await scenario.writer(of: "data", where: \.hasOwnReplica)
        try await scenario.write("last", to: machine)
        return machine
    }

    @Test("a service returns by itself with its data if its host is lost during an update", arguments: 0..<4)
    func hostLostInUpdate(step: Int) async throws {
        try await Scenario.with { scenario in
            try await scenario.covey("\(Self.service) --replicate 5s img")
            let old = try await scenario.writer(of: "db-data-1", where: \.hasOwnReplica)
            let host = try await scenario.host(old.status.node)
            try await scenario.write("saved", to: old)
            try await scenario.fleet.pass(.seconds(12))
            try await scenario.fleet.apply(.slowDown, to: host)
            try await scenario.fleet.doom(host, delay: [15, 45, 90, 200][step])
            try await scenario.fleet.launch(
                ["service", "update", "-d", "db", "--force"], on: host == "a" ? "b" : "a")
            try await scenario.fleet.pass(.seconds(10))
            try await scenario.powerOff(host)
            let new = try await scenario.writer(of: "db-data-1") { $0.status.node != old.status.node }
            #expect(try await scenario.read(new) == "saved")
        }
    }

    @Test("a successor fails over to the final round of its predecessor, before it has a replica of its own")
    func inheritedReplica() async throws {
        try await Scenario.with { scenario in
            let old = try await database(scenario)
            let host = try await scenario.host(old.status.node)
            try await scenario.covey("vm rm -f db")
            try await scenario.fleet.pass(.seconds(100))
            try #require(scenario.fleet as? SimulatedFleet).failCaptures(on: host)
            try await scenario.covey(Self.machine)
            let new = try await scenario.writer(of: "data") { $0.status.standby != nil }
            try #require(new.replica?.inherited == true)
            try await scenario.powerOff(host)
            let moved = try await scenario.writer(of: "data") { $0.status.node != old.status.node }
            #expect(try await scenario.read(moved) == "last")
            try await scenario.writer(of: "data", where: \.hasOwnReplica)
            try await scenario.until("the volume yields") { $0.volumes.allSatisfy { $0.status.replication == nil } }
        }
    }

    @Test("a volume outlasts a successor whose image is lost with their node")
    func lostImage() async throws {
        try await Scenario.with { scenario in
            let old = try await database(scenario)
            try #require(try await scenario.host(old.status.node) == "a")
            let register = "image register new \(scenario.fleet.materials.image)"
            let create = "vm create --name db \(Scenario.size) --volume data:/data --ha --replicate 1h new"
            try await scenario.covey("vm rm -f db")
            try await scenario.covey(register)
            try await scenario.powerOff("a")
            try await scenario.fleet.launch(create.split(separator: " ").map(String.init), on: "b")
            try await scenario.until("it waits") { $0.machines.first?.failoverBlock != nil }
            try await scenario.covey("node rm --force a")
            try await scenario.until("its creation has failed") { $0.machines.isEmpty }
            try await scenario.covey("image rm new")
            try await scenario.covey(register)
            try await scenario.covey(create)
            #expect(try await scenario.read(try await scenario.writer(of: "data")) == "last")
        }
    }

    @Test("a slot that is filled while its node is lost starts from the volume's replica")
    func slotOnLostNode() async throws {
        try await Scenario.with { scenario in
            try await scenario.covey("\(Self.service) --replicate 1h img")
            let old = try await scenario.writer(of: "db-data-1", where: \.hasOwnReplica)
            try await scenario.write("last", to: old)
            try await scenario.covey("service update db --replicas 0")
            try await scenario.until("the VM is gone") { $0.machines.isEmpty }
            try await scenario.powerOff(try await scenario.host(old.status.node))
            try await scenario.fleet.pass(.seconds(100))
            try await scenario.covey("service update -d db --replicas 1")
            #expect(try await scenario.read(try await scenario.writer(of: "db-data-1")) == "last")
        }
    }

    @Test("without a VM it follows a drain, and survives the forced removal of the volume's node")
    func replicaWithoutMachine() async throws {
        try await Scenario.with { scenario in
            let old = try await database(scenario)
            try await scenario.covey("vm rm -f db")
            let first = try #require(try await scenario.volume("data").replica)
            #expect(!first.outdated)
            let holder = try await scenario.host(first.node)
            #expect(try await scenario.covey("node rm \(holder)", exits: 4).contains("the replica of volume data"))
            try await scenario.covey("node drain \(holder)")
            #expect(![nil, first.node, old.status.node].contains(try await scenario.volume("data").replica?.node))
            try await scenario.covey("node uncordon \(holder)")
            let host = try await scenario.host(old.status.node)
            try await scenario.powerOff(host)
            try await scenario.fleet.pass(.seconds(20))
            try await scenario.covey("node rm --force \(host)")
            try await scenario.until("it is replicated again") { $0.volumes.first?.replica?.outdated == false }
            #expect(try await scenario.read(volume: "data") == "last")
        }
    }

    @Test("a writer that makes no replica is reported, and the replica catches up after it")
    func unreplicatedWriter() async throws {
        try await Scenario.with { scenario in
            let old = try await database(scenario)
            try await scenario.covey("vm rm -f db")
            try await scenario.covey("vm create --name plain \(Scenario.size) --volume data:/data img")
            try await scenario.write("later", to: try await scenario.machine("plain"))
            #expect(
                try await scenario.covey("cluster status").contains("vm plain writes to it without --replicate"))
            let before = try await scenario.volume("data").replica
            try await scenario.covey("vm rm -f plain")
            try await scenario.until("it is current") {
                $0.volumes.first?.replica?.outdated == false && $0.volumes.first?.replica?.source != before?.source
            }
            let host = try await scenario.host(old.status.node)
            try await scenario.powerOff(host)
            try await scenario.fleet.pass(.seconds(20))
            try await scenario.covey("node rm --force \(host)")
            try await scenario.until("it is ready") { $0.volumes.first?.status.state == .ready }
            #expect(try await scenario.read(volume: "data") == "later")
            try await scenario.covey("volume unprotect data --replica")
            #expect(try await scenario.volume("data").status.replication == nil)
        }
    }

    @Test("a successor's first round does not send the volume again, and makes a whole replica")
    func successorDelta() async throws {
        try await Scenario.with { scenario in
            let old = try await database(scenario)
            try await scenario.covey("vm rm -f db")
            try await scenario.covey(Self.machine)
            let new = try await scenario.writer(of: "data", where: \.hasOwnReplica)
            // The first block of its root disk may differ from the image.
            #expect(try #require(new.replica).transferred <= .kibibytes(256))
            try await scenario.powerOff(try await scenario.host(old.status.node))
            let moved = try await scenario.writer(of: "data") { $0.status.node != old.status.node }
            #expect(try await scenario.read(moved) == "last")
        }
    }

    @Test("the final round sends only the blocks that differ")
    func finalDelta() async throws {
        try await Scenario.with { scenario in
            let old = try await database(scenario)
            try await scenario.covey("vm stop db")
            let stopped = try await scenario.eventually("the final round") {
                $0.machines.first(where: \.hasFinalReplica)
            }
            #expect(stopped.replica?.transferred == .kibibytes(256))
            let host = try await scenario.host(old.status.node)
            try await scenario.powerOff(host)
            try await scenario.fleet.pass(.seconds(20))
            try await scenario.covey("node rm --force \(host)")
            try await scenario.covey("vm start db")
            #expect(try await scenario.read(try await scenario.writer(of: "data")) == "last")
        }
    }

    @Test("a rollout takes a slot only when the one before has a replica of its own")
    func protectedRollout() async throws {
        try await Scenario.with { scenario in
            try await scenario.covey("\(Self.service) --replicas 2 --replicate 1h img")
            for slot in 1...2 { try await scenario.writer(of: "db-data-\(slot)", where: \.hasOwnReplica) }
            for host in scenario.fleet.hosts { try await scenario.fleet.apply(.slowDown, to: host) }
            try await scenario.covey("service update -d db --force")
            var hasWaited = false
            try await scenario.until("it is rolled out") { records in
                #expect(records.machines.contains { $0.hasOwnReplica })
                hasWaited =
                    hasWaited || records.services.first?.status.message?.contains("not replicated yet") == true
                return records.services.first?.status.rolledOutVersion == 2
            }
            #expect(hasWaited)
        }
    }

    @Test("a container that is recreated gets the failover options and the schedule of its volume")
    func recreatedContainer() async throws {
        try await Scenario.with { scenario in
            let create = "vm create --no-start --claim-at-start \(Scenario.size) --volume data:/data"
            try await scenario.covey("volume create data --size 16M")
            for line in [
                "\(create) --name old img", "vm set old --ha --replicate 1h", "vm start old",
                "backup schedule old --every 1h --keep 3",
            ] { try await scenario.covey(line) }
            let old = try await scenario.writer(of: "data", where: \.hasOwnReplica)
            try await scenario.write("last", to: old)
            for line in ["\(create) --name new img", "vm stop old", "vm rm old", "vm start new"] {
                try await scenario.covey(line)
            }
            #expect(try await scenario.machine("new").spec.backups == old.spec.backups)
            try await scenario.writer(of: "data") { $0.status.standby != nil }
            try await scenario.powerOff(try await scenario.host(old.status.node))
            let moved = try await scenario.writer(of: "data") { $0.status.node != old.status.node }
            #expect(try await scenario.read(moved) == "last")
        }
    }
}
