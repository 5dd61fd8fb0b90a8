import CoveySystem
import FoundationEssentials
import Testing

private struct ChangeView: Decodable, Sendable {
    var field: String
    var applies: String
}

extension TestHost {
    /// When each field of a change comes about.
    fileprivate func changes(_ arguments: String...) async throws -> [String: String] {
        let outcome = try await run(["vm", "set", "-o", "json"] + arguments)
        #expect(outcome.code == 0, "\(outcome)")
        let list = try JSONDecoder().decode(ItemList<ChangeView>.self, from: Data(outcome.bytes))
        return Dictionary(list.items.map { ($0.field, $0.applies) }) { $1 }
    }

    /// The names of a machine's programs that are in a folder.
    fileprivate func programs(of machine: String, in folder: String) async throws -> [String] {
        let script = "for p in /proc/[0-9]*; do [ \"$(readlink $p/cwd)\" != \(folder) ] || cat $p/comm; done; true"
        return try await succeed("exec", machine, "--", "sh", "-c", script).lines
    }
}

@Suite("Volumes that come and go", .tags(.machine), .serialized, .host(templates: false))
struct PlugTests {
    @Test(
        "a volume comes to a machine that runs, stays while it is used, goes after that, and the next machine reads it")
    func plug() async throws {
        let host = try await TestHost.current()
        try await host.succeed("volume", "create", "live", "--size", "32M")
        try await host.succeed("vm", "create", "--name", "one", "busybox")
        let boot = try await host.bootID("one")
        #expect(try await host.changes("one", "--dry-run", "--volume", "live:/live") == ["volumes.live": "now"])
        let attached = try await host.succeed("volume", "attach", "live", "one:/live")
        #expect(attached.error.isEmpty, "\(attached)")
        try await host.succeed("exec", "one", "--", "sh", "-c", "echo text > /live/file")
        try await host.succeed("exec", "-d", "one", "--", "sh", "-c", "cd /live; exec sleep 1000")
        try await eventually("it sleeps there") { try await host.programs(of: "one", in: "/live") == ["sleep"] }
        let busy = try await host.run("volume", "detach", "live", "one")
        #expect(busy.code == 4 && busy.isClearError && busy.error.contains("/live is in use"), "\(busy)")
        #expect(busy.error.contains("sleep ("), "\(busy)")
        try await host.killDaemon()
        try await host.start()
        try await host.ready("one")
        try await host.succeed("exec", "one", "--", "killall", "sleep")
        try await eventually("nobody is there") { try await host.programs(of: "one", in: "/live").isEmpty }
        try await host.succeed("volume", "detach", "live", "one")
        let left = try await host.run("exec", "one", "--", "sh", "-c", "grep /live /proc/mounts; cat /live/file")
        #expect(left.code != 0 && left.text.isEmpty, "\(left)")
        #expect(try await host.bootID("one") == boot)
        #expect(!(try await host.inspect("one").status.conditions.contains { $0.type == "RestartNeeded" }))
        try await host.succeed("vm", "create", "--name", "two", "busybox")
        #expect(try await host.changes("two", "--volume", "live:/elsewhere:ro") == ["volumes.live": "now"])
        let read = try await host.succeed(
            "exec", "two", "--", "sh", "-c", "cat /elsewhere/file; echo x > /elsewhere/file || echo refused")
        #expect(read.lines == ["text", "refused"], "\(read)")
        #expect(try await host.changes("two", "--no-volume", "live") == ["volumes.live": "now"])
        try await host.succeed("vm", "rm", "-f", "one", "two")
        try await host.succeed("volume", "rm", "live")
    }
}
