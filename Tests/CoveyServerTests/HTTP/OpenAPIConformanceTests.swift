import CoveyClient
import CoveyControl
import CoveyModel
import CoveyNetwork
import CoveyNode
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Glibc
import Logging
import Subprocess
import Synchronization
import Testing

@testable import CoveyHTTP
@testable import CoveyServer

/// `Tests/Web/api/conformance.py` says what is sent and what is left out. `COVEY_FUZZ_SEED` and `COVEY_FUZZ_EXAMPLES`
/// make it a longer run.
@Suite("The HTTP API conforms to its OpenAPI document")
struct OpenAPIConformanceTests {
    private static let marker = "COVEY_TEST_ISOLATED"

    /// Generated requests name arbitrary hosts, so the test repeats itself in a network namespace with no route out.
    @Test("the document is valid, and generated requests get no 5xx and no response outside it")
    func conformance() async throws {
        guard getenv(Self.marker) == nil else { return try await fuzz() }
        let output = try await run(
            [
                "\(Self.marker)=1", "unshare", "--net", "scripts/reset-network",
                "sh", "-ec", #"ip link set lo up; exec "$@""#, "sh",
                try linkTarget("/proc/self/exe"), "--testing-library", "swift-testing", "--filter",
                "OpenAPIConformanceTests/conformance",
            ])
        // A filter that matches nothing also exits with 0.
        #expect(output.contains("conformance: passed"), "\(output)")
    }

    private func fuzz() async throws {
        try #require(try readText("/proc/net/route").split(separator: "\n").count <= 1, "there is a route out")
        try await TestCluster.with(http: HTTPLimits()) { cluster in
            try await cluster.addBase()
            let token = try await cluster.local {
                try await $0.access.createToken("fuzzer", role: "cluster-admin", ttl: nil).secret
            }
            let (node, repositories) = (cluster.hosts[0].id, cluster.repositories)
            let controllers = Controllers(
                repositories, node: node, isShared: false, timeout: 600, now: repositories.now, logger: Self.logger)
            cluster.hosts[0].gateway.state.withLock { state in
                state.networks = NetworkHostFacts(available: true, hasIPv6: true, routed: [])
                state.listening = [ListeningPort(transport: .udp, address: .v4(IPv4Address(bits: 0)), port: 53)]
                state.figures = [MachineFigures(at: cluster.clock.now)]
            }
            // Snapshots and pools need a driver that forks.
            var record = try await repositories.nodes.get(node)
            record.status.drivers[0].forks = true
            try await repositories.nodes.register(record)
            let agent = try Self.agent(of: cluster)
            try await withThrowingTaskGroup { group in
                defer { group.cancelAll() }
                group.addTask { try await agent.run() }
                group.addTask { try await controllers.run() }
                let port = try await cluster.http(token).port
                let output = try await run([
                    "COVEY_TOKEN=\(token)", ".build/web/bin/python", "-B",
                    "Tests/Web/api/conformance.py", "http://127.0.0.1:\(port)",
                ])
                print(output)
            }
        }
    }

    /// Runs `env` with these arguments, requires it to succeed, and returns its output.
    private func run(_ arguments: [String]) async throws -> String {
        let result = try await Subprocess.run(
            .name("env"), arguments: Arguments(arguments), output: .string(limit: 16 << 20),
            error: .string(limit: 16 << 20))
        let output = result.standardOutput + result.standardError
        try #require(result.terminationStatus.isSuccess, "\(output)")
        return output
    }

    private static let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    /// The real node agent with the simulated driver.
    private static func agent(of cluster: TestCluster) throws -> NodeAgent {
        let (host, epoch, here) = (SimulatedHost(), ContinuousClock.now, cluster.folder)
        let artifacts = SimulatedArtifacts(host, tools: "\(here)/tools")
        try writeFileAtomically("\(here)/tools", [])
        let clock = NodeClock(
            now: cluster.repositories.now, uptime: { ContinuousClock.now - epoch },
            sleep: { try await Task.sleep(for: $0) })
        return NodeAgent(
            MachineHost(
                node: cluster.hosts[0].id, instance: try #require(InstanceID("0badcafe")),
                layout: NodeLayout(machines: "\(here)/vms", run: "\(here)/run"), repositories: cluster.repositories,
                drivers: [SimulatedDriver(host)], supervisor: host, memories: SimulatedMemories(host),
                images: artifacts, kernels: artifacts, disks: artifacts,
                volumes: SimulatedVolumes(host, folder: "\(here)/volumes"), folders: SimulatedFolders(host),
                guests: SimulatedConnector(host), clock: clock, logger: logger,
                makeHostKey: { SSHKeyPair(seed: Array(0..<32), publicKey: Array(32..<64), check: 1, comment: "") }))
    }
}
