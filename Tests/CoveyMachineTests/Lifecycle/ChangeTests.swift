import CoveySystem
import FoundationEssentials
import Testing

/// What `covey vm set -o json` says.
private struct ChangeView: Decodable {
    var field: String
    var applies: String
}

extension TestHost {
    /// Changes a machine; returns when each field comes about.
    fileprivate func set(_ machine: String, _ options: String...) async throws -> [String: String] {
        let outcome = try await run(["vm", "set", machine, "-o", "json"] + options)
        guard outcome.code == 0 else { throw CoveyTestFailure(outcome: outcome) }
        let list = try JSONDecoder().decode(ItemList<ChangeView>.self, from: Data(outcome.bytes))
        return Dictionary(list.items.map { ($0.field, $0.applies) }) { $1 }
    }

    /// The words that a program in a machine prints.
    fileprivate func ask(_ machine: String, _ script: String) async throws -> [String] {
        try await succeed("exec", machine, "--", "sh", "-c", script).lines
    }
}

private struct CoveyTestFailure: Error, CustomStringConvertible {
    let outcome: Outcome
    var description: String { "\(outcome)" }
}

@Suite("Changing machines", .tags(.machine), .serialized, .sharedHost)
struct ChangeTests {
    @Test("the disk of a machine grows while it runs, and its CPUs and memory are there after the next start")
    func set() async throws {
        let host = try await TestHost.current()
        try await host.succeed("vm", "create", "--name", "grows", "--disk", "64M", "--protect", "busybox")
        let size = "df -m / | tail -n 1 | awk '{ print $2 }'"
        let before = Int(try await host.ask("grows", size).first ?? "") ?? 0
        let boot = try await host.bootID("grows")
        let now = try await host.set("grows", "--disk", "512M", "--disk-limit", "iops=2000", "--label", "a=b")
        #expect(now == ["disk": "now", "diskLimit": "now", "labels.a": "now"])
        let after = Int(try await host.ask("grows", size).first ?? "") ?? 0
        #expect(before < 64 && after > 400, "\(before) to \(after) MiB")
        #expect(try await host.bootID("grows") == boot)
        let later = try await host.set("grows", "--cpus", "2", "--memory", "192M", "--env", "SHOP=open")
        #expect(Set(later.values) == ["next-start"])
        try await eventually("it is said that they wait") {
            try await host.inspect("grows").status.conditions.contains { $0.type == "RestartNeeded" }
        }
        let shrink = try await host.run("vm", "set", "grows", "--disk", "256M")
        #expect(shrink.code == 2 && shrink.isClearError, "\(shrink)")
        try await host.succeed("vm", "restart", "grows")
        try await host.ready("grows", generation: 2)
        let seen = try await host.ask(
            "grows",
            "grep -c ^processor /proc/cpuinfo; grep MemTotal /proc/meminfo | tr -dc 0-9; echo; echo $SHOP; \(size)")
        #expect(seen.count == 4 && seen[0] == "2" && seen[2] == "open", "\(seen)")
        #expect((Int(seen[1]) ?? 0) > 130_000 && (Int(seen[3]) ?? 0) > 400, "\(seen)")
        #expect(!(try await host.inspect("grows").status.conditions.contains { $0.type == "RestartNeeded" }))
        let kept = try await host.run("vm", "rm", "-f", "grows")
        #expect(kept.code == 4 && kept.error.contains("covey vm protect --off grows"), "\(kept)")
        try await host.succeed("vm", "protect", "--off", "grows")
        try await host.succeed("vm", "rm", "-f", "grows")
    }

    @Test("a copy of a stopped machine boots with its data and an identity of its own")
    func clone() async throws {
        let host = try await TestHost.current()
        try await host.succeed("vm", "create", "--name", "first", "--disk", "64M", "busybox")
        _ = try await host.ask(
            "first",
            """
            echo data > /kept; mkdir -p /etc/ssh; echo 0123456789abcdef0123456789abcdef > /etc/machine-id
            echo secret > /etc/ssh/ssh_host_rsa_key; sync
            """)
        let running = try await host.run("vm", "clone", "first", "second")
        #expect(running.code == 4 && running.error.contains("covey vm stop first"), "\(running)")
        try await host.succeed("vm", "stop", "first")
        try await host.succeed("vm", "set", "first", "--disk", "128M")
        try await host.succeed("vm", "clone", "--start", "first", "second")
        let seen = try await host.ask(
            "second", "cat /kept; hostname; cat /etc/machine-id; ls /etc/ssh; echo more > /kept")
        let id = try await host.inspect("second").id
        #expect(seen == ["data", "second", id.filter { $0 != "-" }], "\(seen)")
        try await host.succeed("vm", "start", "first")
        let first = try await host.ask("first", "cat /kept; hostname; cat /etc/machine-id; ls /etc/ssh")
        #expect(first == ["data", "first", "0123456789abcdef0123456789abcdef", "ssh_host_rsa_key"], "\(first)")
        try await host.succeed("vm", "rm", "-f", "first", "second")
    }
}
