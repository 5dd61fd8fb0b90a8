import CoveyGuardClient
import CoveyModel
import CoveySystem
import CoveyVMM
import Glibc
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
            try await client.kill("kept")
            try await fixture.killGuard()
            #expect(try await client.processes().filter(\.isFenced).map(\.name) == ["ha"])
            await #expect(throws: CoveyError.self) { try await client.spawn(try fixture.sleeper("later")) }
        }
    }

    @Test("the watchdog is fed only while an HA VM may run, also by a new guard, and no such VM starts without it")
    func watchdog() async throws {
        try await GuardFixture.with { fixture in
            let (client, device) = (fixture.client, (path: "\(fixture.folder)/watchdog", seconds: 11))
            for change in [FenceChange.extend(epoch: "1", until: bootTime() + .seconds(3600)), .cover("ha")] {
                try await client.fence(change, watchdog: device)
            }
            let refusal = await #expect(throws: CoveyError.self) { try await client.spawn(try fixture.sleeper("ha")) }
            #expect(refusal?.message.contains("cannot use the watchdog \(device.path)") == true)
            _ = try await client.spawn(try fixture.sleeper("kept"))

            try check("mkfifo") { mkfifo(device.path, 0o600) }
            let pipe = try openFile(device.path, [.readWrite, .nonBlocking])
            let descriptor = pipe.raw
            func written() -> String {
                var bytes = [UInt8](repeating: 0, count: 65536)
                let count = read(descriptor, &bytes, bytes.count)
                return String(decoding: bytes.prefix(max(count, 0)), as: UTF8.self)
            }
            try await eventually("the watchdog is fed") { written().contains(".") }
            _ = try await client.spawn(try fixture.sleeper("ha"))
            try await fixture.killGuard()
            #expect(!written().contains("V"))
            _ = try await client.processes()
            try await eventually("the new guard feeds it") { written().contains(".") }
            try await client.fence(.shorten(until: .zero), watchdog: device)
            try await eventually("it is stopped once the VM is killed") { written().hasSuffix("V") }
            try await client.fence(.release("ha"), watchdog: device)
            #expect(written() == "")
            try pipe.close()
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
