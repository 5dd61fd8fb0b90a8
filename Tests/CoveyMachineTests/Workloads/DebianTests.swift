import CoveyModel
import Testing

/// One VM goes through most of it, because each boot of systemd is expensive.
@Suite("Debian with systemd", .tags(.machine))
struct DebianTests {
    @Test("systemd comes up, a killed agent is replaced, and reboot and power-off differ")
    func systemd() async throws { try await TestHost.withDebian(lifecycle) }

    @Test("an agent that is not replaced is reported, and the VM can be stopped and started")
    func lostAgent() async throws {
        try await TestHost.withDebian { host in
            try await create(host)
            try await agentIsLost(host)
        }
    }

    private func create(_ host: TestHost) async throws {
        try await host.succeed("vm", "create", "--name", "deb", "--memory", "512M", "debian", limit: .seconds(180))
    }

    private func lifecycle(_ host: TestHost) async throws {
        try await create(host)
        try await agentDies(host)
        try await systemIsUp(host, "deb")
        #expect(try await host.succeed("exec", "deb", "--", "cat", "/proc/1/comm").text == "systemd\n")
        #expect(
            try await host.run("exec", "deb", "--", "systemctl", "is-failed", "kmod-static-nodes").text == "inactive\n")
        let boot = try await host.bootID("deb")
        // The program is replaced, as by an upgrade, and starts late, as on a busy disk.
        let slowShutdown = #"""
            cd /usr/lib/systemd; mv systemd-shutdown /root/
            printf '#!/bin/sh\nsleep 3\nexec /root/systemd-shutdown "$@"\n' >systemd-shutdown; chmod +x systemd-shutdown
            """#
        try await host.succeed("exec", "deb", "--", "sh", "-ec", slowShutdown)
        try await host.succeed("exec", "-d", "deb", "--", "systemctl", "reboot")
        let again = try await host.ready("deb", generation: 2, within: .seconds(180))
        #expect(again.status.restarts == 0)
        #expect(try await host.bootID("deb") != boot)
        try await systemIsUp(host, "deb")
        try await host.succeed("exec", "-d", "deb", "--", "systemctl", "poweroff")
        let off = try await host.phase("deb", "stopped", within: .seconds(120))
        #expect(off.status.lastEnd == "poweredOff")
        try await host.succeed("vm", "rm", "deb")
    }

    /// A killed agent is restarted, and the clients of its processes are notified.
    private func agentDies(_ host: TestHost) async throws {
        let before = try await host.inspect("deb")
        let boot = try await host.bootID("deb")
        let waits = "echo before; while [ ! -e /run/go ]; do sleep 1; done; kill -9 $PPID; sleep 1000"
        async let killed = host.run("exec", "deb", "--", "sh", "-c", waits)
        try await eventually("what it said has come") {
            let execs = try await host.succeed("exec", "ls", "deb", "-q").lines
            guard let exec = execs.first else { return false }
            return try await host.run("logs", "deb/\(exec)").text == "before\n"
        }
        try await host.succeed("exec", "deb", "--", "touch", "/run/go")
        let killer = try await killed
        #expect(killer.code == 125, "\(killer)")
        #expect(killer.text == "before\n")
        #expect(killer.error == "covey: the guest agent has exited; the connection to this process is lost\n")
        #expect(try await host.succeed("exec", "deb", "--", "echo", "here").text == "here\n")
        #expect(try await host.bootID("deb") == boot)
        #expect(try host.machineProcesses(before.id) == [before.status.pid])
        #expect(try await host.inspect("deb").status.conditions.map(\.type) == ["Ready"])
    }

    /// A VM whose agent is not restarted keeps running, reports that, and can be stopped and started.
    private func agentIsLost(_ host: TestHost) async throws {
        let before = try await host.inspect("deb")
        let keeper = "kill -9 $(awk '/^PPid/ { print $2 }' /proc/$PPID/status) $PPID; sleep 1000"
        let killer = try await host.run("exec", "deb", "--", "sh", "-c", keeper)
        #expect(killer.code == 125, "\(killer)")
        let conditions = try await host.inspect("deb").status.conditions
        #expect(conditions.contains { $0.type == "GuestReachable" && $0.state == "false" })
        #expect(try host.machineProcesses(before.id) == [before.status.pid])
        try await host.succeed("vm", "stop", "--timeout", "2s", "deb")
        #expect(try await host.inspect("deb").status.phase == "stopped")
        try await host.succeed("vm", "start", "deb", limit: .seconds(180))
        try await host.ready("deb", generation: 2)
        #expect(try await host.succeed("exec", "deb", "--", "echo", "here").text == "here\n")
    }

    private func systemIsUp(_ host: TestHost, _ name: String) async throws {
        try await eventually("systemd is up in \(name)", within: .seconds(180)) {
            let state = try await host.run(
                "exec", name, "--", "systemctl", "is-system-running", "--wait", limit: .seconds(180)
            ).text
            return ["running\n", "degraded\n"].contains(state)
        }
    }
}
