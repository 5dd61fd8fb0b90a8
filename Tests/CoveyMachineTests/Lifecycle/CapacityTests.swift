import Testing

@Suite("Capacity on a standalone host", .tags(.machine))
struct CapacityTests {
    @Test(
        "with a policy, a VM waits for room, says why, and preempts a less important one that then returns",
        .host(templates: false))
    func policy() async throws {
        let host = try await TestHost.current()
        let node = try #require(try await host.succeed("node", "ls", "-q").lines.first)
        let cpus = try await runScript("getconf _NPROCESSORS_ONLN").lines.first.flatMap { Double($0) } ?? 1
        try await host.succeed("node", "set", node, "--overcommit", "cpu=\(1.5 / cpus)")
        let script = "trap 'echo stopped >>/log; exit' TERM; echo started >>/log; echo up; sleep 999 & wait"
        try await host.succeed("run", "-d", "--name", "spot", "--preemptible", "busybox", "sh", "-c", script)
        try await eventually("spot has started", within: .seconds(90)) {
            try await host.run("logs", "spot").text == "up\n"
        }

        let planned = try await host.succeed("run", "--dry-run", "busybox")
        #expect(planned.text.contains("not enough CPUs") && planned.error.contains("would be pending"), "\(planned)")
        try await host.succeed("run", "-d", "--name", "later", "busybox")
        try await eventually("vm explain gives the node's reason") {
            try await host.succeed("vm", "explain", "later").text.contains(
                "  \(node): not enough CPUs (needs 1, 0 free)")
        }
        let fork = try await host.run("fork", "spot")
        #expect(fork.code == 7 && fork.isClearError, "\(fork)")
        try await host.succeed("rm", "later")

        #expect(
            try await host.succeed("run", "--rm", "--priority", "1", "busybox", "echo", "urgent").text == "urgent\n")
        try await host.ready("spot", generation: 2)
        #expect(try await host.guest("spot", "head -n 2 /log").lines == ["started", "stopped"])
        try await host.succeed("rm", "-f", "spot")
    }
}
