import CoveyHistories
import CoveyModel
import CoveyStorage
import CoveyTesting
import Glibc
import Testing

private let shop = """
    stack: shop
    networks:
      back: { egress: closed }
    volumes:
      data: { size: 16M }
      spare: { size: 16M }
    x-small: &small { image: img, memory: 128M, disk: 32M, networks: [back] }
    machines:
      app: { <<: *small, after: [db], clusterPorts: ["30000:80"] }
      db: { <<: *small, volumes: ["data:/data"], secretFiles: [/run/pw=pw] }
      idle: { <<: *small, noStart: true }
    services:
      web: { <<: *small, replicas: 2, minReady: 0s, volumes: ["cache:/cache"], after: [app] }
    """

extension Scenario {
    /// Creates the stack `shop`, with a text on its disks.
    fileprivate func createShop() async throws {
        try await simulated.createSecret("pw")
        for slot in 1...2 {
            try await covey("volume create web-cache-\(slot) --size 16M --node \(slot == 1 ? "b" : "c")")
        }
        try await apply(shop)
        try await writeAll("one")
    }

    fileprivate func writeAll(_ text: String) async throws {
        for volume in ["data", "web-cache-1", "web-cache-2"] {
            try await write("\(text)\(volume)", to: writer(of: volume))
        }
        try await write("\(text)root", to: machine("app"), root: true)
    }

    /// - Parameter prefix: What the names of a second stack begin with.
    fileprivate func expectAll(_ text: String, prefix: String = "") async throws {
        for volume in ["data", "web-cache-1", "web-cache-2"] {
            #expect(try await read(writer(of: prefix + volume)) == "\(text)\(volume)")
        }
        try await until("app runs") {
            $0.machines.contains { $0.metadata.name == "\(prefix)app" && $0.status.phase == .running }
        }
        #expect(try await read(machine("\(prefix)app"), root: true) == "\(text)root")
        #expect(try await volume("\(prefix)spare").status.state == .ready)
        #expect(try await machine("\(prefix)idle").status.runGeneration == 0)
    }

    fileprivate func remove(prefix: String = "") async throws {
        func names(_ all: String...) -> String { all.map { prefix + $0 }.joined(separator: " ") }
        try await covey("service rm \(prefix)web")
        try await covey("rm -f \(names("app", "db", "idle"))")
        try await covey("volume rm \(names("data", "spare", "web-cache-1", "web-cache-2"))")
        try await covey("network rm \(prefix)back")
    }

    fileprivate func stack(_ name: String) async throws -> StackSummary {
        let all: [StackSummary] = try await list("stack ls")
        return try #require(all.first { $0.name == name })
    }
}

// One command brings a stack back.
extension HistoryTests {
    @Test("a stack returns from its backup as its file says, in order, and its schedule continues")
    func stackReturns() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createShop()
            try await scenario.covey("backup schedule --stack shop --every 10m --keep 2")
            let first = try await scenario.eventually("a backup") { _ in try await scenario.backups().first }
            #expect(try await scenario.covey("backup inspect \(first.id) -o json").contains("\"pw\""))
            try await scenario.covey("backup verify \(first.id)")
            let part = try #require(try await scenario.backups("db").first)
            try await scenario.covey("backup rm \(part.id)", exits: 4)
            try await scenario.covey("backup store rm store", exits: 4)
            try await scenario.fleet.pass(.seconds(5))
            try await scenario.writeAll("two")
            try await scenario.covey("backup create --stack shop")
            #expect(try await scenario.covey("backup restore --stack shop", exits: 4).contains("vm db"))

            let copy = try await scenario.attempt(
                "backup restore --stack shop --as old --at \(first.takenAt)")
            #expect(
                copy.code == 0 && copy.error.contains("schedules are off") && copy.error.contains("no outbound"),
                "\(copy)")
            #expect(try await scenario.machine("old-app").spec.clusterPorts.isEmpty)
            try await scenario.expectAll("one", prefix: "old-")
            #expect(
                try await scenario.machine("old-db").spec.networks.map { [$0.network] + $0.aliases } == [
                    ["old-back", "db"]
                ])
            #expect(try await scenario.stack("old").backups == nil)
            try await scenario.covey("backup create --stack old")
            #expect(try await scenario.backups("--stack old").map(\.stack?.series) != [first.stack?.series])
            try await scenario.remove(prefix: "old-")

            try await scenario.remove()
            try await scenario.covey("backup schedule --stack shop --off")
            try await scenario.covey("image rm img")
            try await scenario.covey("kernel rm kernel")
            try await scenario.covey("secret rm pw")
            try await scenario.covey("quota set default --vms 4")
            let missing = try await scenario.covey("backup restore --stack shop", exits: 3)
            #expect(missing.contains("secret pw") && missing.contains("quota"), "\(missing)")
            #expect(try await scenario.covey("backup restore \(part.id)", exits: 3).contains("secret pw"))
            #expect(try await scenario.records.volumes.isEmpty)

            try await scenario.covey("quota set default --vms 5")
            try await scenario.simulated.createSecret("pw")
            try await scenario.covey("backup restore --stack shop")
            try await scenario.expectAll("two")
            #expect(try await scenario.isApplied(shop))
            let starts = try await [
                scenario.machine("db"), scenario.machine("app"), scenario.writer(of: "web-cache-1"),
            ]
            .compactMap(\.status.startedAt)
            #expect(starts.count == 3 && starts == starts.sorted())

            // It has a series of its own, so the former backups stay.
            var seen: Set<BackupID> = []
            for _ in 0..<3 {
                try await scenario.until("another backup") { _ in
                    try await scenario.stack("shop").backup?.lastBackup.map { seen.insert($0).inserted } == true
                }
                try await scenario.fleet.pass(.seconds(seen.count < 3 ? 590 : 5))
            }
            let kept = try await scenario.backups("--stack shop")
            #expect(kept.map(\.scheduled) == [true, false, true, true])
            #expect(Set(kept.map(\.stack?.series)).count == 2 && kept.last?.stack?.lineage?.parent == kept[1].id)
            #expect(try await scenario.backups("db").count == kept.count)
        }
    }

    @Test("a restore whose host loses its power at any point finishes when it is run again")
    func interruptedRestore() async throws {
        let step = getenv("COVEY_SOAK") == nil ? 170 : 7
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createShop()
            try await scenario.covey("backup create --stack shop")
            try await scenario.remove()
            var cuts = 0
            for calls in stride(from: step, to: 5000, by: step) {
                try await scenario.covey("image rm img")
                try await scenario.covey("kernel rm kernel")
                let (reply, wasCut) = try await scenario.attempt(
                    "backup restore --stack shop", cutting: "a", after: calls)
                if wasCut { try await scenario.powerOn("a") }
                if reply.code != 0 {
                    cuts += 1
                    let again = try await scenario.attempt("backup restore --stack shop")
                    // Only the reply may have been lost.
                    #expect(
                        again.code == 0 || again.error.contains("already exist"), "after \(calls) calls: \(again.error)"
                    )
                }
                #expect(try await scenario.stack("shop").warning == nil, "after \(calls) calls")
                try await scenario.expectAll("one")
                #expect(try await scenario.isApplied(shop))
                if reply.code == 0 { break }
                try await scenario.remove()
            }
            #expect(cuts >= 3)
            print("restore: \(cuts) power cuts")
        }
    }

    @Test("if a host loses its power during a stack's backup, the other VMs continue, and no partial backup is listed")
    func interruptedBackup() async throws {
        let step = getenv("COVEY_SOAK") == nil ? 14 : 2
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createShop()
            var failures = 0
            for calls in stride(from: step, to: 1000, by: step) {
                let before = try await scenario.backups().map(\.id)
                let (reply, wasCut) = try await scenario.attempt(
                    "backup create --stack shop", cutting: "c", after: calls)
                guard wasCut else { break }
                // If c has led it, the manifest may have been its last write.
                let added = try await scenario.backups().filter { !before.contains($0.id) }
                #expect(reply.code != nil && (reply.code != 0 || added.count == 1), "\(reply)")
                for backup in added {
                    try await scenario.covey("backup verify \(backup.id)", exits: backup.lacks.isEmpty ? 0 : 1)
                }
                if reply.code != 0 {
                    failures += 1
                    #expect(try await scenario.stack("shop").warning != nil)
                }
                #expect(try await scenario.read(scenario.writer(of: "web-cache-1")) == "oneweb-cache-1")
                try await scenario.powerOn("c")
                try await scenario.until("all run again") { records in
                    records.machines.count { $0.takesConnections } == 4
                        && records.services.allSatisfy { $0.status.phase == .running }
                }
            }
            #expect(failures >= 2)
            // It has removed the parts of the failed ones.
            try await scenario.fleet.pass(.seconds(5))
            let wholes = Set(try await scenario.backups().map(\.id))
            #expect(
                try scenario.simulated.backups.all.allSatisfy {
                    $0.backup.stack.map { wholes.contains($0.backup) } == true
                })
            try await scenario.remove()
            try await scenario.covey("backup restore --stack shop")
            try await scenario.expectAll("one")
        }
    }

    @Test("a stack's backup fails cleanly on a full disk, and is whole or absent during a drain")
    func obstructedBackup() async throws {
        let hosts = getenv("COVEY_SOAK") == nil ? ["b"] : ["a", "b", "c"]
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createShop()
            for host in hosts {
                try await scenario.fleet.apply(.fillDisk, to: host)
                let reply = try await scenario.attempt("backup create --stack shop")
                #expect(reply.code != nil && reply.code != 0 && reply.error.contains("space"), "\(reply)")
                try await scenario.fleet.apply(.freeDisk, to: host)
                try await scenario.expectAll("one")
                #expect(try await scenario.backups().isEmpty)
            }
            for host in hosts {
                let before = try await scenario.backups().count
                try await scenario.simulated.launch(["node", "drain", host], on: "a")
                let reply = try await scenario.attempt("backup create --stack shop")
                try await scenario.simulated.awaitLaunched()
                #expect(reply.code != nil, "\(reply)")
                #expect(try await scenario.backups().count == before + (reply.code == 0 ? 1 : 0))
                try await scenario.covey("node uncordon \(host)")
                try await scenario.expectAll("one")
            }
            try await scenario.covey("backup create --stack shop")
            for backup in try await scenario.backups() {
                try await scenario.covey("backup restore \(backup.id) --as copy")
                try await scenario.expectAll("one", prefix: "copy-")
                try await scenario.remove(prefix: "copy-")
            }
        }
    }

    @Test("no backup lacks a VM because it is being replaced")
    func backupInReplacement() async throws {
        let file = """
            stack: shop
            machines:
              app: { image: img, memory: 128M, disk: 32M, node: a }
              db: { image: img, memory: 128M, disk: 32M, node: b, args: [sleep, V] }
            """
        try await Scenario.with(networks: true) { scenario in
            try await scenario.apply(file)
            let old = try await scenario.machine("db").metadata.id
            // Its deletion has to wait for its node.
            try await scenario.fleet.apply(.cut, to: "b")
            let changed = try scenario.store(file.replacing("V]", with: "V2]"))
            #expect(try await scenario.covey("apply --replace -f \(changed)", exits: 5).contains("--discard"))
            try await scenario.simulated.launch(["apply", "--replace", "--discard", "-f", changed], on: "a")
            try await scenario.until("db is being deleted") { $0.machines.contains(where: \.spec.deleting) }
            #expect(try await scenario.covey("backup create --stack shop", exits: 4).contains("db is being replaced"))
            try await scenario.fleet.apply(.reconnect, to: "b")
            try await scenario.simulated.awaitLaunched()
            #expect(try await scenario.machine("db").metadata.id != old)
            try await scenario.covey("backup create --stack shop")
            #expect(try await scenario.backups("db").count == 1)
        }
    }

    @Test("after the loss of one node, --keep-existing restores only what was lost")
    func partOfStack() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createShop()
            try await scenario.covey("backup create --stack shop")
            try await scenario.write("newer", to: scenario.writer(of: "data"))
            try await scenario.powerOff("c")
            try await scenario.until("c is removed") { _ in try await scenario.attempt("node rm --force c").code == 0 }
            try await scenario.covey("backup restore --stack shop --keep-existing")
            #expect(try await scenario.read(scenario.writer(of: "web-cache-2")) == "oneweb-cache-2")
            #expect(try await scenario.read(scenario.writer(of: "data")) == "newer")
            try await scenario.apply(shop)
        }
    }
}
