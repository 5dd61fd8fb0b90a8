import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("Tasks and monitoring on three nodes", .tags(.machine))
struct BatchTests {
    private struct Listed: Decodable { let items: [BatchTask] }

    private let count = Soak.count(3, soak: 60)

    @Test("the alert rules pass promtool's tests")
    func rules() async throws {
        try await runScript(
            #"cd "$2"; "$1"/usr/bin/promtool test rules covey-alerts-test.yml"#, ClusterMonitor.tools,
            ClusterMonitor.files)
    }

    @Test("tasks outlive a node and the leader, and Prometheus and a trace collector see it")
    func life() async throws {
        var settings = ClusterMonitor.settings
        if !Soak.isOn { settings["COVEY_MACHINE_BOOT_TEMPLATES"] = "0" }
        try await LocalCluster.with(settings: settings) { cluster in
            // The collector is not there yet.
            try await cluster.form()
            let monitor = try await ClusterMonitor(cluster)
            try await cluster.a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await checkListener(cluster, monitor)
            try await checkTrace(cluster, monitor)
            try await checkDashboard(cluster, monitor)
            try await runTasks(cluster, monitor)
        }
    }

    private func checkListener(_ cluster: LocalCluster, _ monitor: ClusterMonitor) async throws {
        let viewer = try await cluster.a.succeed(
            "token", "create", "v", "--tenant", "default", "--role", "viewer", "-q"
        ).lines.joined()
        let statuses = try await monitor.shell(
            """
            get() { curl -s -o /dev/null -w '%{http_code}\\n' --cacert covey-ca.pem "$@"; }
            for path in healthz readyz metrics discovery absent; do get https://192.0.2.2:9443/$path; done
            get -H 'Authorization: Bearer \(viewer)' https://192.0.2.2:9443/metrics
            get http://192.0.2.2:9443/healthz
            """)
        #expect(statuses.lines == ["200", "200", "401", "401", "404", "403", "000"], "\(statuses)")
        #expect(try await cluster.a.succeed("audit", "ls").text.contains("HTTP/metrics"))
    }

    private func checkTrace(_ cluster: LocalCluster, _ monitor: ClusterMonitor) async throws {
        try await cluster.c.succeed("vm", "create", "--name", "web", "--node", "b", "--wait", "ready", "busybox")
        try await cluster.c.succeed("exec", "web", "true")
        var spans: [ClusterMonitor.Span] = []
        func chain(from span: ClusterMonitor.Span?) -> [String] {
            guard let span else { return [] }
            let parent = spans.first { $0.id == span.parent && $0.trace == span.trace }
            return chain(from: parent) + [span.name == "schedule" ? span.name : "\(span.node) \(span.name)"]
        }
        let (create, exec) = ("covey.v1.VirtualMachines/Create", "covey.v1.VirtualMachines/Exec")
        try await eventually("the collector has both traces", within: .seconds(60)) {
            spans = try monitor.spans()
            return chain(from: spans.first { $0.name.hasPrefix("start.") }).dropLast() == [
                "c \(create)", "schedule", "b start",
            ]
                && chain(from: spans.first { $0.name == exec && $0.node == "b" }) == ["c \(exec)", "b \(exec)"]
        }
    }

    private func checkDashboard(_ cluster: LocalCluster, _ monitor: ClusterMonitor) async throws {
        let a = cluster.a
        try await a.succeed("quota", "set", "default", "--cpus", "50")
        try await a.succeed("snapshot", "create", "web", "s")
        try await a.succeed("pool", "create", "p", "--from", "s", "--size", "0")
        try await a.succeed(
            "vm", "create", "--name", "db", "--ha", "--replicate", "1h", "--disk", "64M", "--cpus", "2", "busybox")
        try await monitor.expect(#"sum(up{job="covey"})"#, "3")
        try await monitor.expect(#"covey_vms{phase="running"}"#, "2", "2", "2")
        try await monitor.expect(#"max(covey_quota_usage{item="cpus"})"#, "3")
        try await monitor.expect(
            #"sum(covey_rpc_calls_total{method="covey.v1.VirtualMachines/Create",code="ok"})"#, "2")
        try await monitor.expect(#"count(covey_vm_memory_bytes{vm="web",instance="b"} > 1e7)"#, "1")
        try await monitor.expect("sum by (member) (covey_etcd_member_leader) > 0", "3")
        try await monitor.expect("sum by (member) (covey_etcd_member_up)", "3", "3", "3")
        let queries = try await runProgram(
            "jq", ["-r", ".panels[].targets[]?.expr", "\(ClusterMonitor.files)/covey-dashboard.json"]
        ).lines
        #expect(queries.count > 20)
        for query in queries {
            try await eventually("\(query) returns data", within: .seconds(60)) {
                try await !monitor.query(query).isEmpty
            }
        }
        let lint = try await monitor.shell(
            """
            curl -sf --cacert covey-ca.pem -H "Authorization: Bearer $(cat covey-token)" https://192.0.2.2:9443/metrics >text &&
            \(ClusterMonitor.tools)/usr/bin/promtool check metrics <text
            """)
        #expect(lint.code == 0, "\(lint)")
        #expect(try await monitor.query(#"ALERTS{alertstate="firing"}"#) == [])
        let top = try await a.succeed("top", "--interval", "200ms")
        #expect(
            top.lines.count { $0.contains("ready") && $0.contains("% of") } == 3 && top.text.contains("db"), "\(top)")
        try await a.succeed("rm", "-f", "web", "db")
        // The volume is missing, and has to be created where the task is to run.
        try await a.succeed("task", "run", "--node", "b", "--volume", "new:/v", "busybox", "touch", "/v/f")
    }

    private func runTasks(_ cluster: LocalCluster, _ monitor: ClusterMonitor) async throws {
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
            // In the gate only its daemon dies, so that its VMs run on until the guard kills them.
            if Soak.isOn { try await victim.powerOff() } else { try await victim.stop(SIGKILL) }
            try await monitor.expect(
                #"count(ALERTS{alertname="CoveyNodeDown",alertstate="firing",node="\#(victim.name)"})"#, "1")
            if Soak.isOn { try await monitor.expect("count(max by (member) (covey_etcd_member_up) == 0)", "1") }
            // One of them leads.
            for survivor in survivors {
                try await survivor.stop(SIGKILL)
                try await survivor.start()
            }
            try await eventually("all tasks have their results", within: .seconds(Soak.isOn ? 1500 : 300)) {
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
