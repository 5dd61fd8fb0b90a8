import CoveyHistories
import CoveyModel
import Testing

extension Scenario {
    /// How often a VM has been stopped, as opposed to suspended.
    fileprivate func stops(of name: String) async throws -> Int {
        try await covey("events --reason stopped").split(separator: "\n")
            .count { $0.contains(name) && !$0.contains("suspended") }
    }

    fileprivate func untilSuspended(_ name: String) async throws {
        try await until("\(name) is suspended") { _ in
            let status = try await machine(name).status
            return status.suspended != nil && status.phase == .stopped
        }
    }
}

// A disk that is kept was shut down cleanly, also that of a VM whose memory is saved.
extension HistoryTests {
    @Test("a sleeping or suspended VM runs again for its stop, but only if a disk outlives it")
    func stopsBeforeDeletion() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.covey("volume create data --size 16M")
            let cases = [
                ("dozing", "--idle 10s --volume data:/data", "vm set dozing --ttl 1s", 1),
                ("napping", "--idle 10s --volume data:/data", "vm rm -f napping", 1),
                ("frozen", "", "vm set frozen --ttl 1s", 1),
                ("chilled", "--volume data:/data", "vm rm chilled", 1),
                ("diskless", "", "vm rm diskless", 0),
            ]
            for (name, options, end, stops) in cases {
                try await scenario.covey("vm create --name \(name) \(Scenario.size) \(options) img")
                if !options.contains("--idle") { try await scenario.covey("vm suspend \(name)") }
                try await scenario.untilSuspended(name)
                try await scenario.covey(end)
                try await scenario.until("\(name) is gone") { $0.machines.isEmpty }
                #expect(try await scenario.stops(of: name) == stops, "\(end)")
            }
            #expect(try await scenario.trash().compactMap(\.resource).sorted() == ["vm dozing", "vm frozen"])
        }
    }

    @Test("the TTL of a suspended VM that cannot resume still ends it")
    func expiryWithoutResume() async throws {
        try await Scenario.with { scenario in
            try await scenario.covey("vm create --name frozen \(Scenario.size) --node a img")
            try await scenario.covey("vm suspend frozen")
            try scenario.simulated.failLaunches(on: "a")
            try await scenario.covey("vm set frozen --ttl 1s")
            try await scenario.until("it is gone") { $0.machines.isEmpty }
            #expect(try await scenario.trash().map(\.resource) == ["vm frozen"])
        }
    }

    @Test("a stop ends a suspended VM or fails, and a TTL that stops a sleeping VM wakes it")
    func stopOfSuspended() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.covey("vm create --name frozen \(Scenario.size) --node a img")
            try await scenario.covey("snapshot create frozen early")
            try await scenario.covey("vm suspend frozen")
            #expect(try await scenario.covey("snapshot restore early", exits: 4).contains("stop it first"))
            try scenario.simulated.failLaunches(on: "a")
            #expect(try await scenario.covey("vm stop frozen", exits: 4).contains("stays suspended"))
            try scenario.simulated.failLaunches(on: "a", false)
            try await scenario.covey("vm stop frozen")
            #expect(try await scenario.machine("frozen").status.suspended == nil)
            #expect(try await scenario.stops(of: "frozen") == 1)

            try await scenario.covey("vm create --name dozing \(Scenario.size) --idle 10s img")
            try await scenario.untilSuspended("dozing")
            try await scenario.covey("vm set dozing --ttl 1s --on-expiry stop")
            try await scenario.until("it stops") { _ in try await scenario.stops(of: "dozing") == 1 }
            #expect(try await scenario.machine("dozing").status.suspended == nil)
        }
    }

    @Test("docker stop ends a suspended container")
    func stopOfSuspendedContainer() async throws {
        try await Scenario.with(networks: true) { scenario in
            let fleet = try scenario.simulated
            let container = #"{"Image": "img", "Cmd": ["sleep", "100000"]}"#
            try await fleet.docker("POST", "/containers/create?name=db", container, on: "a")
            try await fleet.docker("POST", "/containers/db/start", on: "a")
            try await scenario.covey("vm suspend db")
            try await fleet.docker("POST", "/containers/db/stop", on: "a")
            #expect(try await scenario.machine("db").status.suspended == nil)
            #expect(try await scenario.stops(of: "db") == 1)
        }
    }
}
