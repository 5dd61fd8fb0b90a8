import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("Addresses of nodes and services", .tags(.machine), .serialized)
struct LongAddressTests {
    private static let server = [
        "busybox", "sh", "-c", "mkdir -p /www; hostname > /www/index.html; exec httpd -f -h /www",
    ]

    /// Gives a host another address under its running VMs, and returns it with that.
    private func renumber(_ host: LocalCluster.Host, to address: String, isSurvivor: Bool = false) async throws
        -> LocalCluster.Host
    {
        let set = ["cluster", "set-address", address, "--root", host.root]
        #expect(try await host.run(set).error.contains("in use by another daemon"))
        try await host.stop()
        #expect(try await covey(set, in: host).error.contains("\(address) is not an address of this host"))
        let change = "ip address del \(host.address)/24 dev eth0 && ip address add \(address)/24 dev eth0"
        try #require(try await host.shell(change).code == 0)
        let refused = try await covey(["daemon", "--root", host.root], in: host)
        #expect(refused.code != 0 && refused.error.contains("covey cluster set-address"), "\(refused)")
        try #require(try await covey(set, in: host).code == 0)
        if isSurvivor {
            let restored = try await covey(["cluster", "restore", "--survivor", "--root", host.root], in: host)
            try #require(restored.code == 0, "\(restored)")
        }
        try await host.start()
        return LocalCluster.Host(cluster: host.cluster, name: host.name, address: address)
    }

    private func covey(_ words: [String], in host: LocalCluster.Host) async throws -> Outcome {
        try await host.shell("exec \(host.cluster.programs.covey) \(words.joined(separator: " "))")
    }

    @Test("a worker, the only voter and one of three voters change their addresses, and keep their VMs")
    func renumbering() async throws {
        try await LocalCluster.with { cluster in
            var (a, b, c) = (cluster.a, cluster.b, cluster.c)
            let token = try await a.succeed("cluster", "init", "-q", "--advertise", a.address).lines.joined()
            try #require(try await b.join(token).code == 0)
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            let options = ["run", "-d", "--name", "web", "--node", "b", "--cluster-port", "8080:80"]
            try #require(try await a.run(options + Self.server).code == 0)
            func expectReach(from host: LocalCluster.Host) async throws {
                try await host.awaitResponses("127.0.0.1:8080", ["web"])
                try await eventually("node \(host.name) reaches node b", within: .seconds(120)) {
                    try await host.run("exec", "web", "true").code == 0
                }
            }
            try await expectReach(from: a)
            let pid = try await a.machine("web").status.pid

            b = try await renumber(b, to: "192.0.2.12")
            try await expectReach(from: a)

            a = try await renumber(a, to: "192.0.2.11")
            try await b.stop()
            let told = try await covey(
                ["cluster", "set-address", b.address, "--peer", a.address, "--root", b.root], in: b)
            try #require(told.code == 0, "\(told)")
            try await b.start()
            try await expectReach(from: a)

            // The new voters reach the first one's etcd member only at its new peer URL.
            try #require(try await c.join(token, "--peer", a.address).code == 0)
            try await cluster.awaitVoters(a)
            try await expectReach(from: c)
            b = try await renumber(b, to: "192.0.2.22")
            c = try await renumber(c, to: "192.0.2.23")
            try await cluster.awaitVoters(a)
            try await a.powerOff()
            try await expectReach(from: c)
            try await eventually("two voters have a quorum", within: .seconds(120)) {
                try await c.run("vm", "set", "web", "--label", "moved=yes").code == 0
            }
            let nodes = try await c.status().nodes.sorted { $0.metadata.name < $1.metadata.name }
            #expect(nodes.map(\.status.etcd) == [a, b, c].map { "\($0.address):7445" })
            #expect(try await c.machine("web").status.pid == pid)

            try await b.powerOff()
            c = try await renumber(c, to: "192.0.2.33", isSurvivor: true)
            #expect(try await c.status().nodes.contains { $0.status.etcd == "192.0.2.33:7445" })
        }
    }

    @Test("with the documented keepalived configuration, one address reaches an HA VM before and after its host dies")
    func keepalived() async throws {
        let page = try readText("\(Programs.checkout)/docs/HOWTO-cluster-ports.md")
        let recipe = try #require(page.split(separator: "```").first { $0.contains("vrrp_instance") })
        try await LocalCluster.with { cluster in
            let (a, c, address) = (cluster.a, cluster.c, "192.0.2.50")
            try await cluster.form()
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            for host in [cluster.b, c] { try await a.succeed("node", "cordon", host.name) }
            let options = [
                "run", "-d", "--name", "web", "--ha", "--replicate", "2s", "--cluster-port", "\(address):8080:80",
            ]
            try #require(try await a.run(options + Self.server).code == 0)
            for host in [cluster.b, c] { try await a.succeed("node", "uncordon", host.name) }
            func hasAddress(_ host: LocalCluster.Host) async throws -> Bool {
                try await host.shell("ip address").text.contains(address)
            }
            // Node a starts first, and so has both the address and the VM.
            for host in cluster.hosts {
                let files = "\(cluster.directory)/keepalived-\(host.name)"
                let configuration = recipe.drop { $0 != "\n" }.replacing("10.0.0.100", with: address)
                    .replacing("/usr/bin/covey", with: "\(cluster.programs.covey) --host unix:\(host.root)/covey.sock")
                try writeFileAtomically("\(files).conf", Array(configuration.utf8))
                let start = """
                    \(Programs.checkout)/.build/keepalived/keepalived --dont-fork --log-console --no-syslog --vrrp \
                        -f \(files).conf -p \(files).pid -r \(files).vrrp </dev/null >\(files).log 2>&1 &
                    """
                try #require(try await host.shell(start).code == 0)
                try await eventually("node a has the address", within: .seconds(120)) { try await hasAddress(a) }
            }
            let client = LocalCluster.Host(cluster: cluster, name: "switch", address: "192.0.2.100")
            try await client.awaitResponses("\(address):8080", ["web"])

            _ = try await c.awaitReplica(of: "web")
            let before = try await c.machine("web")
            try #require(try await cluster.script(["off", "a"]).code == 0)
            #expect(try await c.awaitRun(after: before).status.node != before.status.node)
            try await client.awaitResponses("\(address):8080", ["web"])
        }
    }
}
