import CoveyHistories
import CoveyModel
import CoveySystem
import Testing

private let shop = """
    stack: shop
    volumes:
      data: { size: 16M }
      up: { size: 16M }
    x-small: &small { image: img, memory: 128M, disk: 32M, node: a }
    machines:
      db: { <<: *small, volumes: ["data:/data"] }
      web: { <<: *small, volumes: ["up:/data"] }
    """

extension Scenario {
    /// Runs a command that succeeds, and returns what it says on stderr.
    fileprivate func notes(_ line: String) async throws -> String {
        let reply = try await attempt(line)
        try #require(reply.code == 0, "covey \(line): \(reply.error)")
        return reply.error
    }

    /// Runs the command that a note offers for getting data back.
    fileprivate func undo(by notes: String) async throws {
        try await covey(String(try #require(notes.firstMatch(of: /covey (trash restore .*)/), "\(notes)").1))
    }

    fileprivate var trashed: [String] {
        get async throws { try await trash().compactMap(\.resource).sorted() }
    }

    /// A volume on host a that has a text, and no VM.
    fileprivate func createVolume(_ name: String, with text: String, _ options: String = "") async throws {
        try await covey("volume create \(name) --size 16M \(options)")
        try await covey("vm create --name writer \(Self.size) --volume \(name):/data img")
        try await write(text, to: machine("writer"))
        try await covey("vm rm -f writer")
    }
}

// What removals and restores do to data.
extension HistoryTests {
    @Test("a removed volume or snapshot comes back with its labels, unless it was purged, and protection refuses")
    func removalIsUndone() async throws {
        try await Scenario.with { scenario in
            try await scenario.createVolume("data", with: "rows", "--label team=blue")
            try await scenario.covey("volume protect data")
            #expect(try await scenario.covey("volume rm --purge data", exits: 4).contains("protect --off data"))
            try await scenario.covey("volume protect --off data")
            try await scenario.undo(by: scenario.notes("volume rm data"))
            #expect(try await scenario.volume("data").metadata.labels == ["team": "blue"])
            #expect(try await scenario.read(volume: "data") == "rows")

            try await scenario.covey("snapshot create read-data saved --label team=red")
            try await scenario.covey("snapshot rm saved")
            try await scenario.covey("trash restore saved")
            #expect(try await scenario.records.snapshots.map(\.metadata.labels) == [["team": "red"]])

            try await scenario.covey("volume create tested --size 16M --label org.testcontainers=true")
            try await scenario.covey("vm create --name box \(Scenario.size) --ttl 5s --label covey.e2b=true img")
            try await scenario.covey("run -d --name plain \(Scenario.size) --volume /anonymous img")
            for line in [
                "vm rm -f --volumes read-data plain", "snapshot rm --purge saved", "volume rm --purge data",
                "volume rm tested",
            ] { #expect(try await !scenario.notes(line).contains("trash")) }
            try await scenario.until("the sandbox is gone") { $0.machines.isEmpty }
            #expect(try await scenario.records.volumes.isEmpty)
            #expect(try await scenario.trashed == [])
        }
    }

    @Test("a copy's TTL leaves its volumes in the trash, and spares one that a service needs")
    func expiryOfCopy() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.apply(shop)
            try await scenario.covey("stack fork shop --as pr --ttl 1h")
            try await scenario.write("rehearsed", to: scenario.writer(of: "pr-data"))
            try await scenario.covey("vm rm -f pr-web")
            try await scenario.covey("service create --name keeper \(Scenario.size) --replicas 0 --volume pr-up:/d img")

            try await scenario.fleet.apply(.crowdDisk, to: "a")
            #expect(try await scenario.covey("stack rm pr --volumes", exits: 7).contains("--purge"))
            #expect(try await scenario.machine("pr-db").status.phase == .running)
            try await scenario.covey("stack set pr --ttl 5s")
            try await scenario.until("the timer waits") { _ in
                try await scenario.covey("stack ls").contains("the trash cannot keep")
            }
            #expect(try await scenario.read(scenario.writer(of: "pr-data")) == "rehearsed")

            try await scenario.fleet.apply(.freeDisk, to: "a")
            try await scenario.until("the copy is gone") { _ in try await !scenario.covey("stack ls -q").contains("pr")
            }
            #expect(try await scenario.records.volumes.map(\.metadata.name).sorted() == ["data", "pr-up", "up"])
            #expect(try await scenario.trashed == ["vm pr-db", "volume pr-data"])
            try await scenario.covey("trash restore --stack pr")
            #expect(try await scenario.read(volume: "pr-data") == "rehearsed")
        }
    }

    @Test("what the trash cannot keep is neither removed nor overwritten unasked, and an early eviction is an event")
    func shortDisk() async throws {
        try await Scenario.with { scenario in
            try await scenario.covey("volume create data --size 16M")
            try await scenario.covey("service create --name db \(Scenario.size) --min-ready 0s --volume data:/data img")
            try await scenario.write("saved", to: scenario.writer(of: "data"))
            let backup = try await scenario.covey("backup create -q \(scenario.writer(of: "data").metadata.name)")
            let restore = "backup restore \(backup.dropLast()) --service db"
            try await scenario.write("live", to: scenario.writer(of: "data"))
            try await scenario.undo(by: scenario.notes(restore))
            #expect(try await scenario.read(scenario.writer(of: "data")) == "live")

            try await scenario.createVolume("other", with: "kept")
            try await scenario.covey("vm create --name brief \(Scenario.size) --node a --label team=blue img")
            try await scenario.covey("snapshot create brief early")
            try await scenario.fleet.apply(.crowdDisk, to: "a")
            try await scenario.until("the trash is evicted") { _ in try await scenario.trashed.isEmpty }
            #expect(try await scenario.covey("events --reason trashEvicted").contains("volume data: trash:volume_"))

            try await scenario.covey("vm stop brief")
            for (line, remedy) in [
                (restore, "--discard"), ("snapshot restore early", "--discard"), ("volume rm other", "--purge"),
                ("snapshot rm early", "--purge"),
            ] { #expect(try await scenario.covey(line, exits: 7).contains(remedy), "\(line)") }
            #expect(try await scenario.read(scenario.writer(of: "data")) == "live")
            #expect(try await scenario.read(volume: "other") == "kept")
            try await scenario.covey("snapshot restore early --discard")
            #expect(try await scenario.notes("\(restore) --discard").contains("deleted for good"))
            #expect(try await scenario.read(scenario.writer(of: "data")) == "saved")

            try await scenario.covey("vm set brief --ttl 5s")
            try await scenario.until("the timer waits") { _ in
                try await scenario.machine("brief").status.conditions.contains { $0.message.contains("the trash") }
            }
            try await scenario.fleet.apply(.freeDisk, to: "a")
            try await scenario.until("it expires") { _ in try await scenario.trashed == ["vm brief"] }
            try await scenario.covey("trash restore brief")
            #expect(try await scenario.machine("brief").metadata.labels == ["team": "blue"])
        }
    }

    @Test("a restore from the trash whose host loses its power at any point is whole, or can be repeated")
    func interruptedRecovery() async throws {
        try await Scenario.with { scenario in
            try await scenario.createVolume("data", with: "rows")
            try await scenario.covey("vm create --name db \(Scenario.size) --node a img")
            try await scenario.write("root", to: scenario.machine("db"), root: true)
            for (name, removal) in [("db", "vm set db --ttl 1s"), ("data", "volume rm data")] {
                var wasCut = true
                for calls in stride(from: 0, to: 100, by: 3) where wasCut {
                    try await scenario.covey(removal)
                    try await scenario.until("it is in the trash") { records in
                        let names = records.machines.map(\.metadata.name) + records.volumes.map(\.metadata.name)
                        return !names.contains(name)
                    }
                    wasCut = try await scenario.attempt("trash restore \(name)", cutting: "a", after: calls).wasCut
                    if wasCut { try await scenario.powerOn("a") }
                    if try await !scenario.trashed.isEmpty { try await scenario.covey("trash restore \(name)") }
                    #expect(try await scenario.trash().isEmpty, "after \(calls) calls")
                }
            }
            try await scenario.covey("vm start db")
            #expect(try await scenario.read(scenario.machine("db"), root: true) == "root")
            #expect(try await scenario.read(volume: "data") == "rows")
        }
    }

    @Test("the removal of a node or a tenant names what it would lose in the trash, and needs --force")
    func ownersOfTrash() async throws {
        try await Scenario.with { scenario in
            for line in [
                "tenant create acme", "volume create ledger --size 16M --node b --tenant acme",
                "volume rm ledger --tenant acme", "volume create data --size 16M --node c", "volume rm data",
            ] { try await scenario.covey(line) }
            #expect(try await scenario.covey("tenant rm acme", exits: 4).contains("volume ledger"))
            #expect(try await scenario.notes("tenant rm --force acme").contains("volume ledger"))
            #expect(try await scenario.trashed == ["volume data"])
            #expect(try await scenario.notes("node drain c").contains("volume data stays in the trash"))
            #expect(try await scenario.covey("node rm c", exits: 4).contains("volume data in its trash"))
            let leaving = try await scenario.simulated.complete(["cluster", "leave"], on: "c")
            #expect(leaving.code == 4 && leaving.error.contains("volume data in its trash"))
            #expect(try await scenario.notes("node rm --force c").contains("volume data"))
        }
    }

    @Test("a removed image stays on disk for the root disks in the trash, and goes with the last of them")
    func imageOfTrash() async throws {
        try await Scenario.with { scenario in
            let id = try #require(try await scenario.records.images.first).metadata.id
            let files = "\(scenario.fleet.directory)/a/images/\(id)"
            for name in ["db", "junk"] {
                try await scenario.covey("vm create --name \(name) \(Scenario.size) --node a img")
                try await scenario.write("root", to: scenario.machine(name), root: true)
                try await scenario.covey("vm set \(name) --ttl 1s")
            }
            try await scenario.until("both have expired") { $0.machines.isEmpty }
            try await scenario.covey("image rm img")
            try await scenario.powerOff("a")
            try await scenario.powerOn("a")
            #expect(try await scenario.trashed == ["vm db", "vm junk"])
            try await scenario.covey("quota set default --vms 0")
            try await scenario.covey("trash restore db", exits: 7)
            #expect(try await scenario.records.images.isEmpty)
            try await scenario.covey("quota set default --vms 1")
            try await scenario.covey("trash restore db")
            try await scenario.covey("vm start db")
            #expect(try await scenario.read(scenario.machine("db"), root: true) == "root")
            try await scenario.covey("vm rm -f db")
            try await scenario.covey("image prune -f")
            #expect(try await scenario.records.images.isEmpty && fileExists(files))
            try await scenario.covey("trash purge --superseded")
            #expect(!fileExists(files))
        }
    }

    @Test("the volumes of a stack return from the trash together, or not at all")
    func stackReturnsWhole() async throws {
        try await Scenario.with { scenario in
            try await scenario.apply(shop)
            try await scenario.write("rows", to: scenario.machine("db"))
            try await scenario.covey("stack rm shop --volumes")
            try await scenario.covey("quota set default --volumes 1")
            #expect(try await scenario.covey("trash restore --stack shop", exits: 7).contains("quota"))
            #expect(try await scenario.records.volumes.isEmpty)
            #expect(try await scenario.trashed == ["volume data", "volume up"])
            try await scenario.covey("quota set default --volumes 2")
            #expect(try await scenario.covey("trash restore --stack shop --into other", exits: 2).contains("one entry"))
            try await scenario.covey("trash restore --stack shop --replace --discard", exits: 2)
            #expect(try await scenario.covey("trash restore --stack shop") == "data\nup\n")
            #expect(try await scenario.read(volume: "data") == "rows")
        }
    }

    @Test("what replaces one volume of a stack does not push the entry of the next out of the trash")
    func stackIsHeld() async throws {
        try await Scenario.with { scenario in
            try await scenario.apply(shop)
            try await scenario.write("pictures", to: scenario.machine("web"))
            try await scenario.covey("stack rm shop --volumes")
            try await scenario.apply(shop)
            try await scenario.covey("stack rm shop")
            try await scenario.covey("trash restore data --replace")
            try await scenario.fleet.apply(.crowdDisk, to: "a")
            try await scenario.until("the rest is evicted") { _ in try await scenario.trashed.count < 2 }
            try await scenario.covey("trash restore up --replace --discard")
            #expect(try await scenario.read(volume: "up") == "pictures")
        }
    }

    @Test("a stack returns with its services' volumes, only in its own tenant, and its expired VM still fits its file")
    func stackReturnsInFull() async throws {
        let file = """
            stack: shop
            volumes:
              up: { size: 16M }
            machines:
              web: { image: img, memory: 128M, disk: 32M, node: a, files: ["password:/etc/app.conf"] }
            services:
              db: { image: img, memory: 128M, disk: 32M, volumes: ["data:/data"], minReady: 1s }
            """
        try await Scenario.with(networks: true) { scenario in
            try await scenario.apply(file)
            try await scenario.write("root", to: scenario.machine("web"), root: true)
            try await scenario.covey("vm set web --ttl 1s")
            try await scenario.until("web expires") { _ in try await scenario.trashed == ["vm web"] }
            try await scenario.covey("trash restore web")
            try await scenario.covey("apply -f \(scenario.store(file))")
            try await scenario.covey("vm start web")
            #expect(try await scenario.read(scenario.machine("web"), root: true) == "root")

            try await scenario.write("rows", to: scenario.writer(of: "db-data-1"))
            try await scenario.covey("stack rm shop --volumes")
            try await scenario.covey("tenant create other")
            try await scenario.covey("volume create up --size 16M --label covey.stack=shop --tenant other")
            try await scenario.covey("volume rm up --tenant other")
            try await scenario.apply(file)
            try await scenario.covey("volume protect up")
            #expect(try await scenario.covey("trash restore --stack shop --replace", exits: 4).contains("protected"))
            try await scenario.covey("volume protect up --off")
            for rows in ["rows", "", "rows"] {
                #expect(try await scenario.covey("trash restore --stack shop --replace") == "db-data-1\nup\n")
                #expect(try await scenario.read(scenario.writer(of: "db-data-1")) == rows)
            }
            try await scenario.covey("trash purge --superseded")
            #expect(try await scenario.trash().map(\.tenant) == ["other"])
            #expect(try await scenario.covey("trash purge up --tenant other", exits: 2).contains("trash:volume_"))
        }
    }

    @Test("node rm names the trash of a node that is off, and tenant rm waits for it")
    func trashOfSilentNode() async throws {
        try await Scenario.with { scenario in
            for line in [
                "volume create data --size 16M --node c", "volume create junk --size 16M --node c",
                "volume rm data junk",
            ] { try await scenario.covey(line) }
            let junk = try #require(try await scenario.trash().first { $0.resource == "volume junk" })
            try await scenario.covey("trash purge \(junk.id)")
            try await scenario.fleet.pass(.seconds(2))
            try await scenario.powerOff("c")
            try await scenario.fleet.pass(.seconds(30))
            try await scenario.covey("tenant create acme")
            #expect(try await scenario.covey("tenant rm --force acme", exits: 4).contains("node c"))
            #expect(try await scenario.covey("node rm c", exits: 4).contains("has volume data in its trash"))
            #expect(try await scenario.notes("node rm --force c").contains("volume data, which was in its trash"))
        }
    }
}
