import CoveyModel
import CoveySystem
import Glibc
import Testing

/// `COVEY_PREVIOUS` names the directory of the latest release's programs, which `./test --soak upgrade` builds.
@Suite("An upgrade under VMs with secrets", .tags(.machine), .serialized)
struct LongProxyUpgradeTests {
    private static let curl = #"curl -sS -H "Authorization: Bearer $TOKEN" https://api.example/"#

    @Test("the proxy is replaced during a stream, and older VMs and snapshots keep their CA")
    func upgrade() async throws {
        let previous = try #require(getenv("COVEY_PREVIOUS").map { String(cString: $0) })
        let lib = "/tmp/cvy-m-proxy-\(getpid())"
        try await Programs.install(from: previous, into: lib)
        defer { try? removeTree(lib) }
        let root = try await RunCache.persistent("curl-tree", recipe: "1") { directory in
            let script = #"""
                mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | sed -n 1p)
                mmdebstrap --quiet --variant=extract --include=curl,dash,coreutils bookworm "$1/tree" "deb $mirror bookworm main"
                mkdir -p "$1/tree/tmp"
                """#
            try await SoftwareScope.build(["/bin/sh", "-ec", script, "sh", directory])
        }
        try await TestNetwork.with { network in
            try network.answer(["api.example": ["203.0.113.1"]])
            try await TestSites.with { sites in
                try await sites.serve(in: network.enterOutside) {
                    let configuration = "network:\n  resolvers: 203.0.113.53\nguest:\n  ca: \(sites.ca)\n"
                    let host = try await TestHost(
                        configuration: configuration, in: network, programs: lib, templates: false)
                    do { try await body(host, lib, tree: "\(root)/tree") } catch {
                        Issue.record("\(error)\n\((try? host.logTail()) ?? "no log")")
                    }
                    for problem in await host.end() { Issue.record("\(problem)") }
                }
            }
        }
    }

    private func body(_ host: TestHost, _ lib: String, tree: String) async throws {
        try await host.start()
        try await host.importKernel()
        try await host.succeed("image", "register", "curl", tree, "--init", "none")
        try await host.succeed("secret", "create", "api", "--for", "api.example", input: Array("value".utf8))
        try await host.succeed("vm", "create", "--name", "old", "--secret", "TOKEN=api", "curl")
        try await host.succeed("snapshot", "create", "old", "warm")
        try await host.succeed(
            "exec", "-d", "old", "--", "sh", "-c", "(\(Self.curl)stream -N; echo ended) >/tmp/stream 2>&1")
        try await expectTicks(host)
        let first = try proxies(host)

        try removeFile("\(lib)/covey-guest.stripped")
        try await Programs.install(from: Programs.shared().folder, into: lib)
        try await host.stopDaemon()
        try await host.start()
        try await host.succeed("snapshot", "restore", "warm", "--as", "restored")
        try await host.succeed("vm", "create", "--name", "new", "--secret", "TOKEN=api", "curl")
        let digest = try await runScript("printf value | sha1sum | cut -c 1-40").text
        for (name, issuer) in ["old": "CA\n", "restored": "CA\n", "new": "CA of default\n"] {
            let asked = try await host.guest(name, "\(Self.curl) -v")
            #expect(
                asked.text == digest && asked.error.contains("issuer: CN=Covey egress \(issuer)"), "\(name): \(asked)")
        }
        try await expectTicks(host)
        #expect(try proxies(host).count == 2)

        // The old proxy still hears of a revocation, and exits after its last connection.
        try await host.succeed("vm", "set", "old", "--no-secret", "TOKEN")
        try await eventually("the stream ends") {
            try await host.guest("old", "cat /tmp/stream").text.contains("ended")
        }
        try await eventually("the old proxy exits", within: .seconds(90)) { try proxies(host).isDisjoint(with: first) }
        #expect(try await host.guest("new", Self.curl).text == digest)
        try await host.succeed("rm", "-f", "restored")
        try await host.succeed("snapshot", "rm", "warm")
    }

    private func proxies(_ host: TestHost) throws -> Set<Int32> {
        let guards = try host.guards()
        return Set(
            try HostProcess.all().filter { $0.groups.contains("/egress-proxy") && guards.contains($0.parent) }.map(
                \.pid))
    }

    private func expectTicks(_ host: TestHost) async throws {
        let count = try await host.guest("old", "cat /tmp/stream").lines.count
        try await eventually("the stream continues") {
            try await host.guest("old", "cat /tmp/stream").lines.count > count + 5
        }
    }
}
