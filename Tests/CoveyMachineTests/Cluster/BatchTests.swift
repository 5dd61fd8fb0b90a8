import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("Tasks and monitoring on three nodes", .tags(.machine))
struct BatchTests {
    private struct Listed: Decodable { let items: [BatchTask] }

    @Test("the alert rules pass promtool's tests")
    func rules() async throws {
        try await runScript(
            #"cd "$2"; "$1"/usr/bin/promtool test rules covey-alerts-test.yml"#, ClusterMonitor.tools,
            ClusterMonitor.files)
    }

    /// If only the node's daemon dies, its VMs keep running until the guard kills them.
    @Test(
        "tasks outlive a node and the leader, and Prometheus and a trace collector see it", arguments: [false, true])
    func life(losesPower: Bool) async throws {
        try await LocalCluster.with(settings: ClusterMonitor.settings) { cluster in
            // The collector is not there yet.
            try await cluster.form()
            let monitor = try await ClusterMonitor(cluster)
            try await cluster.a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await MonitoringSteps(cluster: cluster, monitor: monitor).run()
            try await runTasks(cluster, monitor, losesPower: losesPower)
        }
    }

    private func runTasks(_ cluster: LocalCluster, _ monitor: ClusterMonitor, losesPower: Bool) async throws {
        let count = losesPower ? 60 : 3
        try await cluster.a.succeed(
            "task", "run", "-d", "--name", "stuck", "busybox", "sh", "-c",
            "echo try $COVEY_TASK_ATTEMPT; [ $COVEY_TASK_ATTEMPT -gt 1 ] || sleep 9999")
        try await eventually("the first attempt runs", within: .seconds(120)) {
            try await cluster.b.run("task", "logs", "stuck").text == "try 1\n"
        }
        let first = try await cluster.a.succeed("task", "inspect", "stuck", "-o", "json").decoded(as: BatchTask.self)
            .attempt(1)
        let victim = try #require(cluster.hosts.first { $0.name == first.nodeName })
        let survivors = cluster.hosts.filter { $0.name != victim.name }
        let host = survivors[0]
        try await monitor.expect(#"covey_tasks{phase="running"}"#, "1", "1", "1")
        try await host.succeed(
            "task", "run", "-d", "--name", "all", "--count", "\(count)", "--parallel", "2", "--collect", "/i",
            "busybox", "sh", "-c",
            "echo $COVEY_TASK_INDEX | tee /i")
        let together = try await observeVMs {
            if losesPower { try await victim.powerOff() } else { try await victim.stop(SIGKILL) }
            try await monitor.expect(
                #"count(ALERTS{alertname="CoveyNodeDown",alertstate="firing",node="\#(victim.name)"})"#, "1")
            if losesPower { try await monitor.expect("count(max by (member) (covey_etcd_member_up) == 0)", "1") }
            // One of them leads.
            for survivor in survivors {
                try await survivor.stop(SIGKILL)
                try await survivor.start()
            }
            try await eventually("all tasks have their results", within: .seconds(1000)) {
                try await host.run("task", "wait", "stuck", "all", "--timeout", "30s").code != 124
            }
        }
        try await host.succeed("task", "wait", "stuck", "all")
        let stuck = try await host.succeed("task", "inspect", "stuck", "-o", "json").decoded(as: BatchTask.self)
        let tasks = try await host.succeed("task", "ls", "all", "-o", "json").decoded(as: Listed.self).items + [stuck]
        #expect(
            tasks.count == count + 1 && stuck.status.attempts.first?.result?.outcome == .lost
                && stuck.status.failures == 0)
        #expect(together.contains { $0.contains(first.machine) })
        for task in tasks {
            let attempts = task.status.attempts
            #expect(attempts.count { $0.result?.outcome == .succeeded } == 1, "\(task.status)")
            #expect(!together.contains { $0.intersection(attempts.map(\.machine)).count > 1 }, "\(task.status)")
        }
        try await victim.start()
        try await cluster.awaitVoters(host)
        #expect(try await host.succeed("task", "logs", "all").lines == (0..<count).map(String.init))
        try await host.succeed("task", "cp", "all", "\(cluster.directory)/all")
        #expect(try readText("\(cluster.directory)/all/\(count - 1)/i") == "\(count - 1)\n")
        try await eventually("no VM is left", within: .seconds(120)) {
            try cluster.hosts.allSatisfy { try listFolder("\($0.root)/vms").allSatisfy { $0.hasPrefix(".") } }
        }
        #expect(try await host.succeed("task", "logs", "--attempt", "1", "stuck").text == "try 1\n")
        #expect(try await host.succeed("ps", "-aq").lines == [] && RunLedger.vmms(of: first.machine) == [])
        #expect(try await !victim.run("doctor", "--leaks").text.contains("\(first.machine)"))
    }

    /// The sets of VMs whose VMMs were seen at the same time.
    private func observeVMs(during body: () async throws -> Void) async throws -> Set<Set<MachineID>> {
        func scan() throws -> Set<MachineID> {
            Set(
                try HostProcess.all().filter { $0.program.hasPrefix("qemu") && !TestHost.isTemplateGuest($0.groups) }
                    .compactMap { process in
                        process.groups.firstRange(of: "/vm-").flatMap {
                            MachineID(String(process.groups[$0.upperBound...].prefix(36)))
                        }
                    })
        }
        let first = try scan()
        let observer = Task {
            var (seen, last): (Set<Set<MachineID>>, Set<MachineID>) = ([first], first)
            while (try? await Task.sleep(for: .milliseconds(200))) != nil {
                let now = try scan()
                // A scan takes time, so only what two scans both saw existed at once.
                seen.insert(now.intersection(last))
                last = now
            }
            return seen
        }
        defer { observer.cancel() }
        try await body()
        observer.cancel()
        return try await observer.value
    }
}
