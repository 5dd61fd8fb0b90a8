import CoveyHistories
import CoveyModel
import CoveyStorage
import CoveySystem
import CoveyTesting
import Glibc
import Testing

extension Scenario {
    private var project: String { "\(fleet.directory)/project" }

    fileprivate func path(_ name: String) -> String { "\(project)/\(name)" }

    fileprivate func put(_ text: String, in name: String) throws {
        try makeFolder(parentFolder(path(name)))
        try writeFileAtomically(path(name), Array(text.utf8))
    }

    fileprivate func text(_ name: String) throws -> String { try readText(path(name)) }

    /// The stack `shop`: `db` with the directories `data` and `conf` on a, and `files` with a volume on c.
    fileprivate func createProject() async throws {
        try put("one", in: "data/rows")
        try put("settings", in: "conf/file")
        try await covey("volume create uploads --size 16M --node c --label covey.stack=shop")
        let member = "vm create \(Self.size) --label covey.stack=shop"
        try await covey("\(member) --name db --share \(path("data")):/data --share \(path("conf")):/conf:ro img")
        try await covey("\(member) --name files --volume uploads:/uploads img")
        try await write("one", to: writer(of: "uploads"))
    }

    fileprivate func summary(_ name: String = "shop") async throws -> StackSummary {
        let all: [StackSummary] = try await list("stack ls")
        return try #require(all.first { $0.name == name })
    }

    fileprivate func awaitBackups(_ count: Int, of name: String = "shop") async throws {
        for _ in 0..<count {
            let last = try await summary(name).backup?.scheduledAt
            try await until("a backup of \(name)") { _ in try await summary(name).backup?.scheduledAt != last }
        }
        try await fleet.pass(.seconds(5))
    }
}

// A backup holds everything that its workload needs, or says what it lacks.
extension HistoryTests {
    @Test("directories return with their stack, only where the caller accepts them, and overwrite nothing")
    func directoriesReturn() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createProject()
            let data = scenario.path("data")
            let conf = scenario.path("conf")
            try await scenario.covey("backup create --stack shop")
            let part = try #require(try await scenario.backups("db").first)
            try await scenario.covey("backup verify \(part.id)")
            try scenario.put("two", in: "data/rows")

            #expect(try await scenario.covey("backup restore --stack shop --as t", exits: 2).contains("\(data).t"))
            try await scenario.covey("backup restore --stack shop --as t --yes --dir \(data)=\(data)/inner", exits: 2)
            try #require(symlink(data, scenario.path("link")) == 0)
            let linked = "backup restore --stack shop --as t --yes --dir \(data)=\(scenario.path("link"))/inner"
            #expect(try await scenario.covey(linked, exits: 2).contains("original's directory"))
            #expect(!fileExists("\(data).t"))
            try await scenario.covey("backup restore --stack shop --as t --yes")
            #expect(try await scenario.machine("t-db").spec.shares.map(\.hostPath) == ["\(data).t", conf])
            #expect(try scenario.text("data.t/rows") == "one")
            #expect(try await scenario.covey("network inspect t-default").contains("closed"))
            let intruder =
                "vm create --name x \(Scenario.size) --label covey.stack=t --network t-default --share \(data):/data img"
            #expect(try await scenario.attempt(intruder).error.contains("original's directory"))
            try await scenario.covey("stack rm t --volumes")
            try await scenario.covey(
                "backup restore \(part.id) --as alone --dir \(data)=\(data)2 --dir \(conf)=\(conf)")
            #expect(try scenario.text("data2/rows") == "one")
            #expect(try await scenario.machine("alone").spec.networks.map(\.network) == ["alone-default"])

            try await scenario.covey("stack rm shop --volumes")
            #expect(try await scenario.covey("backup restore --stack shop --yes", exits: 4).contains("not empty"))
            #expect(try scenario.text("data/rows") == "two")
            try removeTree(scenario.path(""))
            #expect(try await scenario.covey("backup restore --stack shop --yes", exits: 3).contains(conf))
            try scenario.put("settings", in: "conf/file")
            try await scenario.covey("backup restore --stack shop --yes")
            #expect(try scenario.text("data/rows") == "one")
            #expect(try await scenario.machine("db").status.phase == .running)
            #expect(try await scenario.read(scenario.writer(of: "uploads")) == "one")
        }
    }

    @Test("a backup that lacks a directory is no success, and the last one with it stays")
    func lackingDirectory() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createProject()
            let data = scenario.path("data")
            try await scenario.covey("backup schedule db --every 1m --keep 1 --exclude /typo", exits: 2)
            try await scenario.covey("backup schedule db --every 1m --keep 1")
            try await scenario.until("db is backed up") { _ in try await scenario.machine("db").holds(.backedUp) }
            try removeTree(data)
            try await scenario.until("db lacks it") { _ in
                try await scenario.machine("db").status.conditions.contains { $0.reason == "Incomplete" }
            }
            try await scenario.fleet.pass(.seconds(130))
            let kept = try await scenario.backups("db")
            #expect(
                kept.map { $0.heldFor.map(\.name) } == [[data], []]
                    && kept.map { $0.lacks.map(\.name) } == [[], [data]])
            #expect(try await scenario.covey("backup ls db").contains("incomplete: lacks directory \(data)"))
            #expect(try await scenario.covey("backup create db", exits: 1).contains("bring \(data) back"))
            let manual = try #require(try await scenario.backups("db").last { !$0.scheduled })
            #expect(try await scenario.covey("backup verify \(manual.id)", exits: 1).contains(data))
            try await scenario.covey("backup schedule db --exclude /data")
            try await scenario.until("db is backed up") { _ in try await scenario.machine("db").holds(.backedUp) }

            try makeFolder("\(scenario.fleet.directory)/store")
            try await scenario.covey(
                "vm create --name all \(Scenario.size) --share \(scenario.fleet.directory)/store:/s img")
            #expect(try await scenario.covey("backup schedule all --every 1h --keep 1", exits: 2).contains("--include"))
            #expect(try await scenario.covey("backup create all", exits: 1).contains("backup store"))
            try await scenario.covey("backup create all --include /s")
        }
    }

    @Test("a bind volume that nothing mounts is lacking until it is excluded")
    func unmountedBindVolume() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createProject()
            let idle = scenario.path("idle")
            let options = #"{"device":"\#(idle)","o":"bind"}"#
            let labels = "--label covey.stack=shop --label covey.binder=\(getuid())"
            try await scenario.covey("volume create idle --size 16M \(labels) --label covey.docker.options=\(options)")
            let said = try await scenario.covey("backup create --stack shop", exits: 1)
            #expect(said.contains("directory \(idle) (no container mounts") && said.contains("--exclude idle"))
            try await scenario.covey("backup create --stack shop --exclude idle")
            try await scenario.covey("backup create --stack shop --exclude \(idle)")
        }
    }

    @Test("the restore of a VM and of a stack names the files that lose their setuid bit")
    func restoreNamesLosses() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createProject()
            try #require(chmod(scenario.path("data/rows"), 0o4755) == 0)
            try await scenario.covey("backup create --stack shop")
            let part = try #require(try await scenario.backups("db").first)
            for what in ["--stack shop --as t", "\(part.id) --as alone"] {
                let said = try await scenario.attempt("backup restore \(what) --yes").error
                #expect(said.contains("1 file has lost its setuid or setgid bit: rows"))
            }
        }
    }

    @Test("the directories of a stopped VM are still backed up")
    func stoppedWithDirectory() async throws {
        try await Scenario.with { scenario in
            try scenario.put("one", in: "data/rows")
            try await scenario.covey("vm create --name db \(Scenario.size) --share \(scenario.path("data")):/data img")
            try await scenario.covey("vm stop db")
            try await scenario.covey("backup schedule db --every 1m --keep 3")
            try await scenario.until("it has two backups") { _ in try await scenario.backups("db").count >= 2 }
        }
    }

    @Test("a VM's schedule keeps the last backup of a volume that it no longer has")
    func detachedVolume() async throws {
        try await Scenario.with { scenario in
            for name in ["ra", "rb"] { try await scenario.covey("volume create \(name) --size 16M --node a") }
            try await scenario.covey("vm create --name r \(Scenario.size) --volume ra:/a --volume rb:/b img")
            try await scenario.covey("backup schedule r --every 1m --keep 1")
            try await scenario.until("r is backed up") { _ in try await scenario.machine("r").holds(.backedUp) }
            try await scenario.covey("vm stop r")
            try await scenario.covey("volume detach rb r")
            try await scenario.covey("vm start r")
            for _ in 0..<4 { try await scenario.fleet.pass(.seconds(65)) }
            let held = try await scenario.backups("\(try await scenario.volume("rb").metadata.id)")
            #expect(held.map { $0.heldFor.map(\.description) } == [["volume rb"]])
            #expect(try await scenario.backups("r").count == 2)
        }
    }

    @Test("a stack says what it has lost with a node, and a restore takes that from the last backup that has it")
    func lostMember() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createProject()
            try await scenario.covey("backup schedule --stack shop --every 1m --keep 1")
            try await scenario.awaitBackups(1)
            try await scenario.powerOff("c")
            try await scenario.until("c is removed") { _ in try await scenario.attempt("node rm --force c").code == 0 }
            try scenario.put("two", in: "data/rows")
            try await scenario.awaitBackups(3)
            #expect(try await scenario.summary().warning?.contains("it lacks vm files, volume uploads") == true)
            let status = try await scenario.attempt("cluster status")
            #expect((status.output + status.error).contains("vm files"))
            #expect(try await scenario.backups().map(\.lacks.count) == [0, 2])

            let copy = try await scenario.attempt("backup restore --stack shop --as t --yes")
            #expect(copy.code == 0 && copy.error.contains("vm files comes from backup"), "\(copy)")
            #expect(try await scenario.read(scenario.writer(of: "t-uploads")) == "one")
            #expect(try scenario.text("data.t/rows") == "two")
            try await scenario.covey("backup restore --stack shop --keep-existing")
            #expect(try await scenario.read(scenario.writer(of: "uploads")) == "one")
            try await scenario.until("all is well") { _ in
                let stack = try await scenario.summary()
                return stack.warning == nil && stack.backup?.lastBackup != nil
            }
            // The restore has ended the old series, so there is nothing to choose.
            try await scenario.covey("backup restore --stack shop --as u --dry-run")
        }
    }

    @Test("going back in place puts the present into the trash, and replaces only a directory that is named")
    func replacedInPlace() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createProject()
            let data = scenario.path("data")
            try await scenario.covey("backup create --stack shop")
            let first = try #require(try await scenario.backups().first)
            try await scenario.fleet.pass(.seconds(5))
            try await scenario.write("two", to: scenario.writer(of: "uploads"))
            try scenario.put("two", in: "data/rows")
            try await scenario.covey("backup create --stack shop")
            let old = try await scenario.machine("db").metadata.id

            #expect(try await scenario.covey("backup restore \(first.id) --replace --yes", exits: 4).contains("--dir"))
            try scenario.simulated.backups.beforeRead.set { _ in throw CoveyError(.corrupt, "a pack is missing") }
            let line = "backup restore \(first.id) --replace --yes --dir \(data)=\(data)"
            #expect(try await scenario.attempt(line).error.contains("a pack is missing"))
            #expect(try await scenario.machine("db").metadata.id == old)
            try scenario.simulated.backups.beforeRead.set { _ in }
            try await scenario.covey("vm create --name outsider \(Scenario.size) --share \(data):/data:nolock img")
            #expect(try await scenario.covey(line, exits: 4).contains("vm outsider uses"))
            try await scenario.covey("rm -f outsider")
            #expect(try await scenario.attempt("\(line) --no-start").error.contains("data.aside-1"))
            // What has run since then is replaced again, although that restore is unfinished.
            try await scenario.covey("vm start files")
            try await scenario.write("three", to: scenario.writer(of: "uploads"))
            try await scenario.covey(line)
            #expect(try await scenario.read(scenario.writer(of: "uploads")) == "one")
            #expect(try scenario.text("data/rows") == "one" && scenario.text("data.aside-1/rows") == "two")
            let trash = try await scenario.covey("trash ls")
            #expect(["uploads", "vm db", "vm files"].allSatisfy(trash.contains), "\(trash)")
            try await scenario.covey("backup create --stack shop")
            try await scenario.covey("backup restore --stack shop --as t --dry-run")
        }
    }

    @Test("a drill leaves nothing, and its failure is a condition until one passes")
    func drills() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createProject()
            func leftovers() async throws -> [String] {
                let lists = try await [
                    scenario.covey("network ls"), scenario.covey("vm ls"), scenario.covey("volume ls"),
                    scenario.covey("trash ls"), scenario.covey("stack ls"),
                ]
                let places = scenario.fleet.hosts.map { "\(scenario.fleet.directory)/\($0)/machines/.drills" }
                return try lists.filter { $0.contains("drill-") }
                    + places.filter(fileExists).flatMap { try listFolder($0) }
            }
            try await scenario.covey("backup create --stack shop --include \(scenario.path("conf"))")
            try await scenario.covey("backup verify --stack shop --boot -- true", exits: 2)
            try await scenario.covey("backup verify --stack shop --boot")
            #expect(try await leftovers() == [])
            #expect(try await scenario.summary().drill?.passed != nil)

            try scenario.simulated.backups.beforeRead.set { _ in throw CoveyError(.corrupt, "a pack is missing") }
            try await scenario.covey(
                "backup schedule --stack shop --every 1h --keep 1 --verify-every 1m --include \(scenario.path("conf"))")
            try await scenario.until("a drill fails") { _ in
                try await scenario.summary().warning?.contains("the last drill failed: a pack is missing") == true
            }
            try scenario.simulated.backups.beforeRead.set { _ in }
            try await scenario.until("a drill passes") { _ in try await scenario.summary().warning == nil }
            try await scenario.covey("backup schedule --stack shop --verify-every none")
            try await scenario.until("no copy is left") { _ in try await leftovers().isEmpty }
            #expect(try scenario.text("data/rows") == "one")
        }
    }
}
