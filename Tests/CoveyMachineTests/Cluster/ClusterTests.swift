import CoveyModel
import CoveySystem
import Glibc
import Testing

/// One cluster goes through all of it, because forming one and booting its VMs takes most of the time.
@Suite("Three hosts are one cluster", .tags(.machine))
struct ClusterTests {
    @Test("they join, spread VMs that reach each other, answer for one another, and remove a lost node")
    func life() async throws {
        try await LocalCluster.with { cluster in
            let token = try await form(cluster)
            try await refuseBadJoins(cluster, token)
            try await grow(cluster, token)
            let far = try await spread(cluster)
            try await network(cluster, far)
            try await ClusterPortSteps(cluster: cluster).run()
            try await ContainerSteps(cluster: cluster).run()
            try await forward(through: cluster.a, to: far)
            try await replicate(cluster, far)
            try await limit(cluster, far)
            try await TenantSteps(cluster: cluster).run()
            // The removal of a node with data in its trash would need --force.
            try await cluster.a.succeed("trash", "purge", "--superseded")
            try await examine(cluster)
            try await refuseStrangers(cluster)
            try await lose(cluster, far, usedToken: token)
        }
    }

    /// Kills the daemon at every step of `init`, under a running VM. Returns the join token.
    private func form(_ cluster: LocalCluster) async throws -> String {
        let a = cluster.a
        try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
        try await a.succeed("vm", "create", "--name", "early", "busybox")
        let before = try await a.inspect("early").status
        try await a.stop()
        try await a.start(faultPoint: "cluster.intended")
        try await eventually("the daemon answers") { try await a.run("ps").code == 0 }
        #expect(try await a.run("cluster", "init", "--advertise", a.address).code == 5)
        try await a.ended()
        for point in ["move.intended", "move.filled", "move.published", "move.committed", "cluster.formed"] {
            try await a.start(faultPoint: point)
            try await a.ended()
        }
        try await a.start()
        let token = try await a.succeed("cluster", "init", "-q", "--advertise", a.address).lines.joined()
        let after = try await a.inspect("early").status
        #expect(after.pid == before.pid && after.runGeneration == 1)
        #expect(try await a.succeed("exec", "early", "hostname").text == "early\n")
        return token
    }

    /// A quota holds on every node, and each node's audit log has the calls that it took.
    private func limit(_ cluster: LocalCluster, _ far: String) async throws {
        let (a, b, c) = (cluster.a, cluster.b, cluster.c)
        #expect(try await a.succeed("volume", "ls", "--tenant", "typo").error.contains("tenant typo does not exist"))
        let used = try await a.succeed("ps", "-a", "-q").lines.count
        try await b.succeed("quota", "set", "default", "--vms", "\(used + 1)", "--cpus", "100")
        let forked = try await c.run("fork", far, "--count", "2", "--name", "extra")
        #expect(
            forked.code == 7 && forked.error.contains("limit \(used + 1), in use \(used + 1), requested 1"), "\(forked)"
        )
        let pid = try #require(try await a.machine("extra-1").status.pid)
        let limits =
            #"for group in $(cut -d: -f3 /proc/$1/cgroup); do cat /sys/fs/cgroup$group/cpu.max /sys/fs/cgroup/cpu$group/cpu.cfs_quota_us 2>/dev/null || true; done"#
        #expect(try await runScript(limits, "\(pid)").lines.contains { $0.hasPrefix("100000") })
        try await a.succeed("rm", "-f", "extra-1")
        #expect(try await b.succeed("tenant", "ls").text.contains("\(used)/\(used + 1)"))
        try await b.succeed("quota", "set", "default", "--vms", "none", "--cpus", "none")
        let log = try await a.succeed("audit", "ls", "-n", "1000").lines.map {
            $0.split(separator: " ").dropFirst().joined(separator: " ")
        }
        #expect(log.contains("b uid:0 socket default Tenants/SetQuota default ok"))
        #expect(log.filter { $0.contains("Fork \(far)") }.last?.hasPrefix("c uid:0 socket default") == true)
        #expect(try await c.succeed("audit", "verify").text.ranges(of: "intact").count == 3)
    }

    private func refuseBadJoins(_ cluster: LocalCluster, _ token: String) async throws {
        let (a, b) = (cluster.a, cluster.b)
        func refuses(_ outcome: Outcome, _ code: Int32, _ reason: String) {
            #expect(outcome.code == code && outcome.isClearError && outcome.error.contains(reason), "\(outcome)")
        }
        func changed(_ part: Int) -> String {
            var parts = token.split(separator: ".").map(String.init)
            parts[part] = String(parts[part].reversed())
            return parts.joined(separator: ".")
        }
        let revoked = try await a.succeed("cluster", "token", "create", "-q").lines.joined()
        // Last, because creating a token removes those that have expired.
        let brief = try await a.succeed("cluster", "token", "create", "-q", "--ttl", "1s").lines.joined()
        try await a.succeed("cluster", "token", "rm", String(revoked.split(separator: ".")[1]))
        refuses(try await b.join(revoked), 6, "revoked")
        refuses(try await b.join(String(token.prefix(60))), 2, "incomplete")
        refuses(try await b.join(changed(2)), 6, "unknown")
        refuses(try await b.join(changed(3)), 6, "another cluster")
        refuses(try await b.join(token, "--peer", cluster.c.address), 5, "cannot reach the cluster")
        refuses(
            try await b.run("cluster", "join", "--advertise", "192.0.2.9", "--token", token), 2,
            "not an address of this host")
        // The voter's own loopback has no such listener.
        refuses(
            try await b.run("cluster", "join", "--advertise", "127.0.0.1:9443", "--token", token), 5,
            "cannot reach this host")
        try await b.succeed("volume", "create", "kept", "--size", "16M")
        refuses(try await b.join(token), 4, "volume kept")
        try await b.succeed("volume", "rm", "kept")
        try await eventually("the token has expired") {
            try await a.succeed("cluster", "token", "ls", "-q").lines.count == 1
        }
        refuses(try await b.join(brief), 6, "expired")
        #expect(try await a.succeed("node", "ls", "-q").lines == ["a"])
        #expect(try await b.status().state == .standalone)
        let events = try await a.succeed("events").text
        #expect(events.contains("refused a join from") && events.contains(b.address), "\(events)")
    }

    private func grow(_ cluster: LocalCluster, _ token: String) async throws {
        let second = try await cluster.b.join(token)
        try #require(second.code == 0 && second.text.contains("cannot survive its loss"), "\(second)")
        #expect(try await runProgram("find", [cluster.b.root, "-name", "ca.key"]).lines == [])
        let third = try await cluster.c.join(token)
        try #require(third.code == 0, "\(third)")
        try await eventually("three voters are ready", within: .seconds(180)) {
            try await cluster.a.status().nodes.count { $0.status.voter && $0.isReady } == 3
        }
        #expect(try await cluster.a.status().nodes.allSatisfy { $0.status.etcdVersion?.hasPrefix("3.") == true })
    }

    /// Starts a web server on each node, from an image and a kernel that only one node has. Returns the one on node c.
    private func spread(_ cluster: LocalCluster) async throws -> String {
        let (root, b, c) = ("\(cluster.directory)/image", cluster.b, cluster.c)
        let layout =
            #"mkdir -p "$1/bin" "$1/www"; cp /bin/busybox "$1/bin"; chroot "$1" /bin/busybox --install -s /bin"#
        try await runScript(layout, root)
        try await b.succeed("image", "register", "site", root)
        try await c.succeed(
            "run", "-d", "--count", "3", "--name", "web", "--spread", "web,required", "--wait", "ready", "--ready",
            "tcp:80",
            "site", "sh", "-c", "hostname | tee /www/index.html; exec httpd -f -h /www")
        let nodes = try await c.status().nodes
        var placed: [String: String] = [:]
        for name in ["web-1", "web-2", "web-3"] {
            let id = try await c.inspect(name).status.node
            placed[try #require(nodes.first { "\($0.metadata.id)" == id }).metadata.name] = name
        }
        #expect(placed.count == 3)
        let copies = try await runScript(
            #"cd "$1"; sha256sum ?/kernels/*/vmlinux | cut -c1-64 | uniq -c"#, cluster.directory)
        #expect(copies.lines.count == 1 && copies.text.contains(" 3 "), "\(copies)")
        let fourth = try await c.succeed("run", "--dry-run", "--spread", "web,required", "site")
        #expect(fourth.text.ranges(of: "it has a VM of group web").count == 3, "\(fourth)")
        return try #require(placed["c"])
    }

    private func network(_ cluster: LocalCluster, _ far: String) async throws {
        let fetch = "for n in 1 2 3; do wget -qO- web-$n.vm; done"
        for vm in ["early", far] {
            #expect(try await cluster.b.succeed("exec", vm, "sh", "-c", fetch).lines == ["web-1", "web-2", "web-3"])
        }
        // Full-size packets pass, the gateway is the node's own, and no node is in reach.
        let script = """
            ping -4 -c 1 -W 20 -s 1422 \(far).vm >/dev/null && echo full
            ping -4 -c 1 -W 20 host.vm >/dev/null && echo gateway
            for n in 1 2 3; do nc -w 20 192.0.2.$n 7443 </dev/null 2>&1; done
            """
        let outcome = try await cluster.a.run("exec", "early", "sh", "-c", script)
        #expect(outcome.lines.prefix(2) == ["full", "gateway"], "\(outcome)")
        #expect(outcome.lines.count { $0.contains("No route to host") } == 3, "\(outcome)")
    }

    private func forward(through host: LocalCluster.Host, to vm: String) async throws {
        let data = (0..<3_000_000).map { UInt8(truncatingIfNeeded: $0 &* 7 >> 3) }
        #expect(try await host.succeed("exec", "-i", vm, "cat", input: data).bytes == data)
        #expect(try await host.run("exec", vm, "sh", "-c", "exit 7").code == 7)
        #expect(try await host.succeed("logs", vm).text == "\(vm)\n")
        let detached = try await host.succeed("exec", "-d", vm, "echo", "later").lines.joined()
        #expect(try await host.succeed("logs", "-f", "\(vm)/\(detached)").text == "later\n")
        let reader = try await host.succeed("exec", "-d", "-i", vm, "head", "-n", "1").lines.joined()
        #expect(try await host.succeed("attach", "\(vm)/\(reader)", input: Array("typed\n".utf8)).text == "typed\n")
        #expect(try await host.succeed("exec", "ls", vm).text.contains("httpd"))

        let file = "\(host.cluster.directory)/file"
        try writeFileAtomically(file, Array(data.prefix(200_000)))
        try await host.succeed("cp", file, "\(vm):/www/file")
        try await host.succeed("cp", "\(vm):/www/file", "\(file).back")
        #expect(try readFile("\(file).back") == readFile(file))
        let missing = try await host.run("cp", "\(vm):/absent", "\(file).none")
        #expect(missing.code == 3 && missing.error.contains("/absent"), "\(missing)")

        let log = "\(file).log"
        let tunnel = try Child(
            [host.cluster.programs.covey, "port-forward", vm, "0:80"], environment: host.environment, log: log)
        defer { try? tunnel.send(SIGKILL) }
        try await eventually("the forward listens") { try readText(log).contains("->") }
        let address = try readText(log).prefix { $0 != " " }
        #expect(try await runProgram("curl", ["-s", "--noproxy", "*", String(address)]).text == "\(vm)\n")

        let console = try Child(
            [host.cluster.programs.covey, "console", "--read-only", vm], environment: host.environment,
            log: "\(file).console")
        defer { try? console.send(SIGKILL) }
        try await eventually("the console shows what the guest writes", within: .seconds(90)) {
            try await host.succeed("exec", vm, "sh", "-c", "echo on-the-console > /dev/console")
            return try readText("\(file).console").contains("on-the-console")
        }

        // A client that leaves cancels its exec on the other node.
        let sleeper = try Child(
            [host.cluster.programs.covey, "exec", vm, "sleep", "777"], environment: host.environment, log: log)
        func sleeps() async throws -> Bool { try await host.succeed("exec", vm, "ps").text.contains("sleep 777") }
        try await eventually("the exec runs", within: .seconds(90), sleeps)
        try sleeper.send(SIGKILL)
        try await eventually("the exec has ended", within: .seconds(90)) { try await !sleeps() }

        let stats = try await host.succeed("stats", "-o", "json", vm)
        #expect(stats.text.contains("\"figures\"") && !stats.text.contains("\"error\""), "\(stats)")
        #expect(try await host.succeed("vm", "ports", vm).text.contains("80"))
        try await host.succeed("fork", vm, "--name", "twin")
        #expect(try await host.succeed("exec", "twin", "hostname").text == "twin\n")
        try await host.succeed("rm", "-f", "twin")
    }

    private func replicate(_ cluster: LocalCluster, _ vm: String) async throws {
        let (a, b) = (cluster.a, cluster.b)
        try await a.succeed("exec", vm, "sh", "-c", "echo remembered > /dev/shm/note")
        try await a.succeed("snapshot", "create", vm, "warm")
        // What an interrupted copy leaves. Its link keeps the file when the daemon has removed it.
        let interrupt = """
            id=$("$1" --host "unix:$2/covey.sock" snapshot inspect warm -o json | jq -r .metadata.id)
            "$1" --host "unix:$2/covey.sock" snapshot export warm "$2.export" >&2
            mkdir -p "$2/images/.uploads/copy-$id"
            head -c 1000001 "$2.export" > "$2.partial"
            ln "$2.partial" "$2/images/.uploads/copy-$id/snapshot"
            """
        try await runScript(interrupt, cluster.programs.covey, b.root)
        let first = try await a.succeed("snapshot", "restore", "warm", "--as", "later", "--node", "b")
        #expect(first.error.contains("copying to node b"), "\(first)")
        #expect(try await runProgram("cmp", ["\(b.root).export", "\(b.root).partial"]).code == 0)
        #expect(try await a.succeed("exec", "later", "cat", "/dev/shm/note").text == "remembered\n")
        let second = try await b.succeed("pool", "create", "ci", "--from", "warm", "--size", "0", "--node", "b")
        #expect(second.error == "")
        #expect(try await a.succeed("snapshot", "ls", "-q").lines.sorted() == ["warm", "warm-b"])
        #expect(try await a.run("snapshot", "rm", "warm").error.contains("pool ci uses"))
        for words in [["pool", "rm", "ci"], ["snapshot", "rm", "warm"], ["rm", "-f", "later"]] {
            #expect(try await a.run(words).code == 0)
        }
        try await eventually("the replica is gone") { try await a.succeed("snapshot", "ls", "-q").lines == [] }
    }

    /// The doctor finds a filtered port and a small MTU.
    private func examine(_ cluster: LocalCluster) async throws {
        func lines() async throws -> String {
            try await cluster.a.run("doctor").lines.filter { $0.contains(" node b ") || $0.contains(" node c") }
                .joined(separator: "\n")
        }
        let healthy = try await lines()
        #expect(healthy.contains("ports of node b can be") && healthy.contains("1450 bytes reach node c"), "\(healthy)")
        let filter = "table ip test { chain test { type filter hook input priority 0; RULE drop; }; }"
        for (host, rule) in [(cluster.b, "udp dport 7443"), (cluster.c, "udp length > 1400")] {
            try #require(try await host.shell("echo '\(filter.replacing("RULE", with: rule))' | nft -f -").code == 0)
        }
        let broken = try await lines()
        #expect(broken.contains("answer on UDP 7443") && broken.contains("do not reach node c"), "\(broken)")
        for host in [cluster.b, cluster.c] { _ = try await host.shell("nft delete table ip test") }
    }

    /// Calls the API port as curl does: without a certificate, and with one of the cluster's CA that names no node.
    private func refuseStrangers(_ cluster: LocalCluster) async throws {
        let (pki, own) = ("\(cluster.b.root)/state/etcd/pki", "\(cluster.b.root)/state/cluster")
        func call(_ credentials: String) async throws -> Outcome {
            try await cluster.b.shell(
                "printf '\\0\\0\\0\\0\\0' | curl -sk --noproxy '*' --http2 -D - -o /dev/null --data-binary @- \(credentials) "
                    + "-H 'content-type: application/grpc' -H 'te: trailers' -H 'covey-peer-uid: 0' "
                    + "https://\(cluster.a.address):7443/covey.v1.Monitoring/Version")
        }
        #expect(try await call("").text.contains("grpc-status: 16"))
        #expect(try await call("--cert \(pki)/client.pem --key \(pki)/client.key").text.contains("grpc-status: 16"))
        #expect(try await call("--cert \(own)/node.pem --key \(own)/node.key").text.contains("grpc-status: 0"))
    }

    private func lose(_ cluster: LocalCluster, _ vm: String, usedToken: String) async throws {
        let (a, c) = (cluster.a, cluster.c)
        try await ClusterPortSteps(cluster: cluster).stopDaemon(far: vm)
        try await eventually("its VM is unknown", within: .seconds(60)) {
            try await a.inspect(vm).status.phase == "unknown"
        }
        let refused = try await a.run("node", "rm", "c")
        #expect(refused.code == 4 && refused.error.contains("vm \(vm)"), "\(refused)")

        let log = "\(cluster.directory)/rm.out"
        let removal = try Child([cluster.programs.covey, "rm", "-f", vm], environment: a.environment, log: log)
        try await eventually("rm says for whom it waits", within: .seconds(60)) {
            try readText(log).contains("waiting for node c")
        }
        let own = "\(c.root)/state/cluster"
        func reachesEtcd() async throws -> Bool {
            try await c.shell(
                "etcdctl --endpoints https://\(a.address):7445 --command-timeout 3s --cacert \(own)/ca.pem "
                    + "--cert \(own)/node.pem --key \(own)/node.key endpoint status"
            ).code == 0
        }
        #expect(try await reachesEtcd())
        try await a.succeed("node", "rm", "c")
        #expect(try await removal.end(within: .seconds(90)) == .exited(0))
        try await eventually("one voter is left", within: .seconds(180)) {
            try await a.run("cluster", "status").text.contains("node a is the only voter")
        }
        #expect(try await !reachesEtcd())
        try await c.start()
        try await eventually("the removed node is standalone", within: .seconds(120)) {
            try await c.run("cluster", "status").text == "this host is not in a cluster\n"
        }
        let again = try await c.join(usedToken)
        #expect(again.code == 6 && again.error.contains("already been used"), "\(again)")
        #expect(try await a.succeed("exec", "early", "hostname").text == "early\n")
    }
}
