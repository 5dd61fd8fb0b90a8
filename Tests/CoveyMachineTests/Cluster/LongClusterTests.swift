import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("Clusters with real software, under load, on an external etcd and without quorum", .tags(.machine), .serialized)
struct LongClusterTests {
    @Test("six nginx VMs are spread evenly, and curl in one reaches all by name")
    func nginx() async throws {
        try await LocalCluster.with { cluster in
            try await cluster.form()
            let (root, c) = ("\(cluster.directory)/image", cluster.c)
            try await SoftwareScope.build(["\(SoftwareScope.scripts)/base.sh", root, "nginx-light,curl"])
            try await cluster.a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await cluster.b.succeed("image", "register", "nginx", root, "--init", "none")
            try await c.succeed(
                "run", "-d", "--count", "6", "--name", "web", "--spread", "web", "--wait", "ready", "--ready",
                "http:80/",
                "nginx", "nginx", "-g", "daemon off;")
            #expect(try await c.status().nodes.map(\.status.machines) == [2, 2, 2])
            let fetch = "for n in 1 2 3 4 5 6; do curl -s web-$n.vm | grep -c '<title>Welcome to nginx'; done"
            #expect(try await c.succeed("exec", "web-1", "sh", "-c", fetch).lines == Array(repeating: "1", count: 6))

            let repository = "\(cluster.directory)/app"
            try await runScript(
                #"git init -q "$1"; cd "$1"; echo 1 > file; git add file; git -c user.name=t -c user.email=t@t commit -qm 1"#,
                repository)
            try await c.succeed("workspace", "open", repository, "--image", "busybox", "--node", "a")
            try await c.succeed("exec", "app", "sh", "-c", "echo changed > /workspace/file")
            #expect(try await c.succeed("workspace", "diff", "app").text.contains("+changed"))
        }
    }

    @Test("a stream from a node that stops responding ends, also on a connection that has been used before")
    func silentPeer() async throws {
        try await LocalCluster.with { cluster in
            try await cluster.form()
            let (a, c) = (cluster.a, cluster.c)
            try await c.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await c.succeed("vm", "create", "--name", "far", "--node", "c", "busybox")
            try await a.succeed("exec", "far", "true")
            async let waiting = a.run("exec", "far", "sh", "-c", "touch /begun; sleep 999")
            try await eventually("the command runs") { try await c.run("exec", "far", "ls", "/begun").code == 0 }
            try c.signal(SIGSTOP)
            let outcome = try await waiting
            #expect(outcome.code == 125 && outcome.error.contains("node c"), "\(outcome)")
        }
    }

    @Test("200 concurrent creates through three nodes fill them, and the rest wait")
    func capacity() async throws {
        try await LocalCluster.with { cluster in
            try await cluster.form()
            let hosts = [cluster.a, cluster.b, cluster.c]
            try await cluster.a.succeed("kernel", "import", cluster.programs.kernelPackage)
            // VMs that do not start reserve only their disks. Each node gets room for 20 and a half.
            let size = try #require(try await cluster.a.status().nodes[0].status.disk).bytes
            for host in hosts {
                try await host.succeed(
                    "node", "set", host.name, "--overcommit", "disk=\(Double(41 << 30) / Double(size))")
            }
            try await withThrowingDiscardingTaskGroup { group in
                for number in 0..<200 {
                    group.addTask {
                        try await hosts[number % 3].succeed(
                            "vm", "create", "--name", "vm\(number)", "--no-start", "--disk", "2G", "-d", "busybox")
                    }
                }
            }
            #expect(try await cluster.b.succeed("ps", "-a", "-q").lines.count == 200)
            try await eventually("the nodes are full", within: .seconds(180)) {
                try await cluster.a.status().nodes.allSatisfy { $0.status.machines ?? 0 >= 20 }
            }
            #expect(try await cluster.a.status().nodes.map(\.status.machines) == [20, 20, 20])
        }
    }

    @Test("daemons that share an external etcd become a cluster, and a worker renews its certificate")
    func external() async throws {
        try await LocalCluster.with { cluster in
            let (a, b, url) = (cluster.a, cluster.b, "http://\(cluster.a.address):2379")
            let store = "etcd://\(a.address):2379"
            _ = try await a.shell(
                "setsid etcd --data-dir \(cluster.directory)/etcd --listen-client-urls \(url) "
                    + "--advertise-client-urls \(url) </dev/null >\(cluster.directory)/etcd.out 2>&1 &")
            for host in [a, b] {
                try await host.stop()
                try await runScript(#"rm -f "$1"/state/store.json "$1"/state/*.sqlite*"#, host.root)
                try await host.start(store: store)
            }
            try await b.succeed("volume", "create", "kept", "--size", "16M")
            let token = try await a.succeed("cluster", "init", "-q", "--advertise", a.address).lines.joined()
            #expect(
                try await a.succeed("cluster", "status").text.contains("node b shares the store but has not joined"))
            let joined = try await b.join(token)
            try #require(joined.code == 0 && joined.text.contains(store), "\(joined)")
            #expect(try await a.succeed("volume", "ls", "-q").lines == ["kept"])

            let own = "\(b.root)/state/cluster/node"
            try await b.stop()
            try await shortenCertificate(of: b, days: 1)
            try await b.start(store: store)
            try await eventually("the certificate lasts for months", within: .seconds(90)) {
                try await runProgram("openssl", ["x509", "-in", "\(own).pem", "-checkend", "5000000"]).code == 0
            }
        }
    }

    @Test("the CA is replaced under a running VM, and the old certificates stop working")
    func rotation() async throws {
        try await LocalCluster.with { cluster in
            try await cluster.form()
            let (a, b, c) = (cluster.a, cluster.b, cluster.c)
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await a.succeed("vm", "create", "--name", "web", "--node", "c", "busybox")
            let (pid, old) = (try await a.inspect("web").status.pid, "\(cluster.directory)/old")
            let token = try await a.succeed("cluster", "token", "create", "-q").lines.joined()
            try await runScript(#"cp -r "$1/state/cluster" "$2""#, b.root, old)
            func accepts(_ port: Int, _ keys: String) async throws -> Bool {
                try await b.shell(
                    "curl -sk --noproxy '*' -o /dev/null --cert \(keys)/node.pem --key \(keys)/node.key "
                        + "https://\(a.address):\(port)/version"
                ).code == 0
            }
            for port in [7443, 7445] { #expect(try await accepts(port, old)) }
            try await b.succeed("cluster", "rotate-ca")
            try await cluster.awaitVoters(a)
            for port in [7443, 7445] {
                #expect(try await !accepts(port, old))
                #expect(try await accepts(port, "\(b.root)/state/cluster"))
            }
            #expect(try await a.succeed("exec", "web", "hostname").text == "web\n")
            #expect(try await c.inspect("web").status.pid == pid)
            #expect(try await !a.succeed("cluster", "token", "ls", "-q").lines.contains { token.contains($0) })
        }
    }

    @Test("a worker whose certificate has expired says so, renews it by itself, and follows a rotation")
    func expiry() async throws {
        try await LocalCluster.with { cluster in
            let (a, b) = (cluster.a, cluster.b)
            let token = try await a.succeed("cluster", "init", "-q", "--advertise", a.address).lines.joined()
            try #require(try await b.join(token).code == 0)
            for host in [b, a] { try await host.stop() }
            try await shortenCertificate(of: b, days: -1)
            try await b.start(waits: false)
            try await eventually("the worker says why it waits", within: .seconds(60)) {
                try readText("\(b.root).log").contains("this node's certificate expired at")
            }
            try await a.start()
            try await eventually("the worker is back", within: .seconds(120)) {
                try await b.run("node", "ls", "-q").lines == ["a", "b"]
            }
            try await b.succeed("cluster", "rotate-ca")
            #expect(try await b.status().nodes.count == 2)
            #expect(try await runProgram("find", [b.root, "-name", "ca.key", "-o", "-name", "next"]).lines == [])
        }
    }

    private func shortenCertificate(of host: LocalCluster.Host, days: Int) async throws {
        let script = """
            openssl x509 -x509toreq -in "$2.pem" -key "$2.key" -copy_extensions copyall -out "$2.csr"
            openssl x509 -req -in "$2.csr" -CA "$1.pem" -CAkey "$1.key" -copy_extensions copyall -days $3 -out "$2.pem"
            """
        try await runScript(
            script, "\(host.cluster.a.root)/state/cluster/ca", "\(host.root)/state/cluster/node", "\(days)")
    }

    @Test("one survivor restores the cluster, the others vote again, and a node leaves")
    func survivor() async throws {
        try await LocalCluster.with { cluster in
            try await cluster.form()
            let (a, b, c) = (cluster.a, cluster.b, cluster.c)
            try await b.succeed("network", "create", "kept")
            try await eventually("the first voter has stored the others") {
                try readText("\(a.root)/state/etcd/member.json").contains(c.address)
            }
            for host in [a, c] {
                try await host.stop(SIGKILL)
                _ = try await host.shell("kill -9 $(ss -Hltnp 'sport = 7446' | sed 's/.*pid=\\([0-9]*\\).*/\\1/')")
            }
            let lost = try await b.run("cluster", "status")
            #expect(lost.code == 5 && lost.error.contains("no quorum"), "\(lost)")
            try await b.stop(SIGKILL)
            let restored = try await b.shell("\(cluster.programs.covey) cluster restore --survivor --root \(b.root)")
            try #require(restored.code == 0, "\(restored)")
            for host in [b, a, c] { try await host.start() }
            try await cluster.awaitVoters(b)
            #expect(try await a.succeed("network", "ls", "-q").lines.contains("kept"))

            try await c.succeed("cluster", "leave")
            #expect(try await c.succeed("network", "ls", "-q").lines == ["default"])
            #expect(try await runProgram("find", [c.root, "-name", "ca.key"]).lines == [])
            try await eventually("two nodes are left", within: .seconds(120)) {
                try await a.run("node", "ls", "-q").lines == ["a", "b"]
            }
        }
    }
}
