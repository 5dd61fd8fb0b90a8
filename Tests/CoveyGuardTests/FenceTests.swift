import CoveyGuardClient
import CoveyModel
import CoveySystem
import CoveyVMM
import Testing

@Suite struct FenceTests {
    @Test("at the deadline a guard, also a new one, kills what is covered and nothing else, and starts it no more")
    func deadline() async throws {
        try await GuardFixture.with { fixture in
            let client = fixture.client
            try await client.fence(.extend(epoch: "1", until: bootTime() + .seconds(3600)))
            for name in ["ha", "later"] { try await client.fence(.cover(name)) }
            for name in ["ha", "kept"] { _ = try await client.spawn(try fixture.sleeper(name)) }
            try await fixture.killGuard()
            #expect(try await client.processes().map(\.end) == [nil, nil])
            try await client.fence(.shorten(until: bootTime() + .milliseconds(300)))
            _ = try await client.waitForExit("ha")
            #expect(try await client.processes().first { $0.name == "kept" }?.end == nil)
            await #expect(throws: CoveyError.self) { try await client.spawn(try fixture.sleeper("later")) }
        }
    }

    @Test("a new epoch takes effect only after the processes of the old one are gone")
    func epoch() async throws {
        try await GuardFixture.with { fixture in
            let (client, later) = (fixture.client, bootTime() + .seconds(3600))
            try await client.fence(.extend(epoch: "1", until: later))
            for name in ["old", "new"] { try await client.fence(.cover(name)) }
            _ = try await client.spawn(try fixture.sleeper("old"))
            await #expect(throws: CoveyError.self) { try await client.fence(.extend(epoch: "2", until: later)) }
            #expect(try await client.waitForExit("old") == .known(.signalled(9)))
            try await client.fence(.extend(epoch: "2", until: later))
            #expect(try await client.spawn(try fixture.sleeper("new")).end == nil)
        }
    }
}
