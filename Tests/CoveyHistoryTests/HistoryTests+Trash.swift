import CoveyHistories
import CoveyModel
import Testing

// The trash.
extension HistoryTests {
    private func restore(_ resource: String, as name: String, _ scenario: Scenario) async throws {
        let entry = try await scenario.eventually(resource) { _ in
            try await scenario.trash().last { $0.resource?.hasPrefix(resource) == true }
        }
        #expect(entry.expiresAt != nil)
        try await scenario.covey("trash restore \(entry.id) --as \(name)")
        #expect(try await !scenario.trash().contains { $0.id == entry.id })
    }

    private func rootDisk(of name: String, _ scenario: Scenario) async throws -> String {
        try await scenario.covey("vm start \(name)")
        return try await scenario.read(try await scenario.machine(name), root: true)
    }

    @Test("what a revert overwrites comes back, also after the VM and the snapshot are deleted")
    func trashOfRevert() async throws {
        try await Scenario.with { scenario in
            for line in [
                "volume create data --size 16M", "vm create --name db \(Scenario.size) --volume data:/data img",
                "snapshot create db early",
            ] { try await scenario.covey(line) }
            try await scenario.write("root", to: try await scenario.machine("db"), root: true)
            try await scenario.write("data", to: try await scenario.machine("db"))
            for line in ["vm stop db", "snapshot restore --force early"] { try await scenario.covey(line) }
            #expect(try await scenario.read(try await scenario.machine("db")) == "")
            #expect(try await scenario.covey("doctor --leaks -q") == "")
            #expect(try await scenario.trash().count == 2)
            for line in ["vm rm -f db", "snapshot rm --purge early"] { try await scenario.covey(line) }
            try await restore("volume data", as: "before", scenario)
            try await restore("vm db", as: "old", scenario)
            #expect(try await scenario.read(volume: "before") == "data")
            #expect(try await rootDisk(of: "old", scenario) == "root")
        }
    }

    @Test("an expired VM is kept until its entry expires, and what a user removes is not")
    func trashOfExpiry() async throws {
        try await Scenario.with { scenario in
            for line in ["vm create --name gone", "run -d --rm --ttl 5s --name brief"] {
                try await scenario.covey("\(line) \(Scenario.size) img")
            }
            try await scenario.covey("vm rm -f gone")
            for name in ["one", "two"] {
                try await scenario.covey("vm create --name \(name) \(Scenario.size) --ttl 10s img")
                try await scenario.write(name, to: try await scenario.machine(name), root: true)
            }
            try await scenario.until("all are gone") { $0.machines.isEmpty }
            #expect(try await scenario.trash().compactMap(\.resource).sorted() == ["vm one", "vm two"])
            try await restore("vm one", as: "back", scenario)
            #expect(try await rootDisk(of: "back", scenario) == "one")
            try await scenario.until("the other expires") { _ in try await scenario.trash().isEmpty }
        }
    }

    @Test("a migration's source, an unneeded replica and a scheduled snapshot can each be restored")
    func trashOfSuperseded() async throws {
        try await Scenario.with { scenario in
            try await scenario.covey("vm create --name db \(Scenario.size) img")
            let machine = try await scenario.machine("db")
            try await scenario.write("first", to: machine, root: true)
            let source = try await scenario.host(machine.status.node)
            try await scenario.covey("vm migrate db --mode cold --to \(source == "a" ? "b" : "a")")
            try await restore("vm db", as: "left", scenario)
            #expect(try await rootDisk(of: "left", scenario) == "first")

            try await scenario.write("second", to: try await scenario.machine("db"), root: true)
            try await scenario.covey("vm set db --ha --replicate 1h")
            try await scenario.until("a replica") { $0.machines.contains(where: \.hasOwnReplica) }
            try await scenario.covey("vm set db --no-ha")
            try await restore("vm db", as: "replica", scenario)
            #expect(try await rootDisk(of: "replica", scenario) == "second")

            try await scenario.covey("snapshot schedule left --every 1m --keep 1")
            try await scenario.until("a snapshot") { $0.snapshots.contains { $0.status.state == .ready } }
            try await scenario.write("third", to: try await scenario.machine("left"), root: true)
            try await restore("snapshot", as: "oldest", scenario)
            try await scenario.covey("snapshot restore oldest --as again")
            #expect(try await scenario.read(try await scenario.machine("again"), root: true) == "first")
        }
    }
}
