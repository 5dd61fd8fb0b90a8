import CoveyModel
import CoveySystem
import Testing

/// What Prometheus and a trace collector see of a new cluster that has a kernel.
struct MonitoringSteps {
    let cluster: LocalCluster
    let monitor: ClusterMonitor

    /// Leaves no VM, snapshot or volume.
    func run() async throws {
        try await checkListener()
        try await checkTrace()
        try await checkDashboard()
        try await cluster.a.succeed("rm", "-f", "web", "db")
        try await runTask()
        for words in [["pool", "rm", "p"], ["snapshot", "rm", "s"], ["volume", "rm", "new"]] {
            // A removal is refused while the resource's last user is still being deleted.
            try await eventually("covey \(words) succeeds", within: .seconds(120)) {
                try await cluster.a.run(words).code == 0
            }
        }
    }

    private func checkListener() async throws {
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

    private func checkTrace() async throws {
        try await cluster.c.succeed("vm", "create", "--name", "web", "--node", "b", "--wait", "ready", "busybox")
        try await cluster.c.succeed("exec", "web", "true")
        var spans: [ClusterMonitor.Span] = []
        func chain(from span: ClusterMonitor.Span?) -> [String] {
            guard let span else { return [] }
            let parent = spans.first { $0.id == span.parent && $0.trace == span.trace }
            return chain(from: parent) + [span.name == "schedule" ? span.name : "\(span.node) \(span.name)"]
        }
        let create = "covey.v1.VirtualMachines/Create"
        let exec = "covey.v1.VirtualMachines/Exec"
        try await eventually("the collector has both traces", within: .seconds(60)) {
            spans = try monitor.spans()
            return chain(from: spans.first { $0.name.hasPrefix("start.") }).dropLast() == [
                "c \(create)", "schedule", "b start",
            ]
                && chain(from: spans.first { $0.name == exec && $0.node == "b" }) == ["c \(exec)", "b \(exec)"]
        }
    }

    private func checkDashboard() async throws {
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
    }

    /// The volume is missing, and has to be created where the task is to run.
    private func runTask() async throws {
        try await cluster.a.succeed("task", "run", "--node", "b", "--volume", "new:/v", "busybox", "touch", "/v/f")
    }
}
