import CoveyClient
import CoveyModel
import CoveyNetwork
import CoveyRepositories
import Synchronization
import Testing

@testable import CoveyServer

@Suite("A tenant's credential gives no power over the host or other tenants", .timeLimit(.minutes(10)))
struct IsolationTests {
    typealias Call = @Sendable (CoveyClient) async throws -> Void

    private static func create(_ change: @escaping @Sendable (inout MachineRequest) throws -> Void) -> Call {
        { client in
            var request = MachineRequest(image: "base")
            try change(&request)
            _ = try await client.machines.create(request)
        }
    }

    private static func change(_ edit: @escaping @Sendable (inout MachineChange) -> Void) -> Call {
        { client in
            var change = MachineChange()
            edit(&change)
            _ = try await client.machines.change("web", change)
        }
    }

    /// Each call is denied for the lack of just its permission.
    private func check(_ cases: [(missing: String, call: Call)]) async throws {
        try await TestCluster.with { cluster in
            let everything = try #require(Role.builtIn.last).permissions.filter { !$0.isClusterWide }.map(\.description)
            let full = try await cluster.token(everything.joined(separator: " "))
            try await cluster.addMachine("web")
            try await cluster.addMachine("shared") {
                $0.shares = [
                    SharedFolder(
                        tag: "t", hostPath: "/home/u", path: "/src", readOnly: false, uid: 7, gid: 7, groups: [])
                ]
            }
            try await cluster.addBase()
            try await cluster.local { _ = try await $0.kernels.share("base", true) }
            for (missing, call) in cases {
                let lacking = try await cluster.token(everything.filter { $0 != missing }.joined(separator: " "))
                let error = await failure { try await cluster.remote(lacking, call) }
                #expect(
                    error?.code == .denied && error?.message.contains(missing) == true, "\(missing): \(error as Any)")
                let other = await failure { try await cluster.remote(full, call) }
                #expect(other?.code != .denied, "\(missing): \(other as Any)")
            }
        }
    }

    @Test("fields that reach the host need a permission of their own")
    func fields() async throws {
        func network(_ request: NetworkRequest) -> Call { { _ = try await $0.networks.create(request) } }
        let open: Call = { client in
            var change = NetworkChange()
            change.reachesHost = true
            _ = try await client.networks.update("default", change)
        }
        try await check([
            ("host-network:use", network(NetworkRequest(name: "n", reachesHost: true))),
            ("host-network:use", network(NetworkRequest(name: "n", isolated: false))),
            ("host-network:use", network(NetworkRequest(name: "n", block: AddressBlock("8.8.8.0/24")))),
            ("host-network:use", network(NetworkRequest(name: "n", block6: try #require(IPv6Choice("2001:db8::/64"))))),
            ("host-network:use", open),
            ("host-port:use", Self.create { $0.ports = [PublishedPort(hostPort: 5432, guestPort: 80)] }),
            ("host-port:use", Self.change { $0.publish = [PublishedPort(hostPort: 22, guestPort: 22)] }),
            ("host-port:use", Self.create { $0.clusterPorts = [PublishedPort(hostPort: 5432, guestPort: 80)] }),
            ("host-port:use", Self.change { $0.clusterPorts = [PublishedPort(hostPort: 22, guestPort: 22)] }),
            ("host-nested:use", Self.create { $0.nested = true }),
            ("host-driver:use", Self.create { $0.driver = .firecracker }),
            ("host-driver:use", Self.create { $0.driver = .auto }),
            ("host-driver:use", Self.change { $0.driver = .firecracker }),
            ("host-build:use", { _ = try await $0.images.build(.debian(suite: "sid")) }),
            (
                "host-build:use",
                { _ = try await $0.images.pull(CatalogReference(catalog: "acme", name: "x", insecure: true)) }
            ),
            (
                "host-share:use",
                { _ = try await $0.execs.run("shared", Program(arguments: ["true"]), detach: true) { _ in } }
            ),
            ("host-share:use", { _ = try await $0.machines.fork("shared") }),
        ])
    }

    @Test("a call needs the permissions of all its effects")
    func effects() async throws {
        try await check([
            ("vm:use", { _ = try await $0.machines.fork("web") }),
            ("vm:use", Self.change { $0.environment = ["A": "b"] }),
            ("vm:create", { _ = try await $0.snapshots.restore("s", as: "new") }),
            ("vm:delete", { _ = try await $0.snapshots.restore("s") }),
            ("volume:use", Self.create { $0.volumes = [VolumeMount(volume: "v", path: "/v")] }),
            ("network:use", Self.create { $0.networks = [NetworkAttachment(network: "n")] }),
            ("image:create", Self.create { $0.image = "acme/x" }),
            (
                "vm:delete",
                { client in
                    let creation = try await client.operations.list().first { $0.spec.kind == .createMachine }
                    _ = try await client.operations.cancel("\(try #require(creation).metadata.id)")
                }
            ),
        ])
    }

    @Test("a remote caller shares no directory, whatever its role")
    func shares() async throws {
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            let share = Self.create { $0.shares = [SharedFolder(hostPath: "/", path: "/host")] }
            #expect(
                await failure { try await cluster.remote(try await cluster.token("cluster-admin", in: nil), share) }?
                    .code == .denied)
        }
    }

    @Test("a pull is bound to its tenant's addresses, unless its caller may use the host's network")
    func pulls() async throws {
        try await TestCluster.with { cluster in
            let (token, policy) = (try await cluster.token("operator"), try AddressPolicy(texts: ["10.1.0.0/16"]))
            try await cluster.local { try await $0.tenants.setReach(of: "team", policy) }
            let own = try await cluster.remote(token) { try await $0.images.pull("nginx").image }
            let local = try await cluster.local("team") { try await $0.images.pull("redis").image }
            let reaches = [own, local].map { image -> AddressPolicy? in
                if case .registry(let pull) = image.spec.source { pull.reach } else { nil }
            }
            #expect(reaches == [policy, nil])
        }
    }

    @Test("a new tenant runs what is shared, cannot change it, and is not named to its owner")
    func sharing() async throws {
        try await TestCluster.with { cluster in
            let token = try await cluster.token("operator")
            try await cluster.addBase()
            #expect(await failure { try await cluster.remote(token, Self.create { _ in }) }?.code == .notFound)
            try await cluster.local {
                _ = (try await $0.kernels.share("base", true), try await $0.images.share("base", true))
            }
            try await cluster.remote(token, Self.create { $0.name = "private" })
            try await cluster.remote(token) { client async throws in
                #expect(try await client.images.list().map(\.status.shared) == [true])
                #expect(await failure { try await client.images.delete("base") }?.code == .denied)
                #expect(await failure { try await client.kernels.delete("base") }?.code == .denied)
                #expect(await failure { try await client.kernels.setDefault("base") }?.code == .denied)
            }
            try await cluster.local { client in
                for error in [
                    await failure { try await client.images.delete("base") },
                    await failure { try await client.kernels.delete("base") },
                ] {
                    #expect(error?.message.hasSuffix("base is used by another tenant") == true)
                }
                _ = try await client.images.share("base", false)
            }
            #expect(try await cluster.remote(token) { try await $0.images.list() } == [])
        }
    }

    @Test("errors, events and pruning reveal nothing of the host or another tenant")
    func secrets() async throws {
        try await TestCluster.with { cluster in
            let token = try await cluster.token("operator", in: "default")
            let ports = [20000, 20001].map { PublishedPort(hostPort: $0, guestPort: 80) }
            let hidden = try await cluster.addMachine("hidden") { $0.ports = [ports[0]] }
            try await cluster.addBase()
            // So a VM is bound, and its ports are claimed, within the call.
            try await cluster.repositories.nodes.update(cluster.hosts[0].id) { $0.spec = NodeSpec() }
            try await cluster.repositories.events.tell(
                Happening(.created, "hidden"), about: ResourceReference("node", "a"), "a", .standard)
            cluster.hosts[0].gateway.state.withLock {
                $0.networks = NetworkHostFacts(available: true)
                $0.holders = [PortHolder(port: ports[1], pid: 4711, program: "hidden")]
                $0.loose = [PrunedItem(kind: .blob, name: "hidden", freed: .mebibytes(1))]
            }
            try await cluster.remote(token) { client async throws in
                for port in ports {
                    let error = await failure {
                        try await Self.create { $0.ports = [port] }(client)
                    }
                    #expect(error?.code == .conflict && error?.resource?.name != "hidden")
                    #expect(error?.message.contains("hidden") == false)
                }
                #expect(try await client.events.list().count { $0.message == "hidden" } == 0)
                #expect(try await client.images.prune(all: true) == [])
                #expect(await failure { try await client.machines.get("\(hidden.metadata.id)") }?.code == .notFound)
            }
            #expect(cluster.hosts[0].gateway.state.withLock { $0.loose.count } == 1)
            var refusals: Set<String> = []
            for tenant in ["team", "none"] {
                let error = await failure {
                    try await cluster.remote(token, tenant: tenant) { try await $0.machines.get("hidden") }
                }
                refusals.insert("\(error as Any)".replacing(tenant, with: ""))
            }
            #expect(refusals.count == 1)
        }
    }

    @Test("an upload stops at the storage quota")
    func uploads() async throws {
        try await TestCluster.with { cluster in
            let token = try await cluster.token("operator")
            try await cluster.local { try await $0.tenants.setQuota(of: "team", [.storage: 1 << 20]) }
            let error = await failure {
                try await cluster.remote(token) {
                    try await $0.images.register("big", file: "big.ext4") {
                        .bytes([UInt8](repeating: 1, count: 65536))
                    }
                }
            }
            #expect(error?.code == .exhausted && error?.message.contains("limit 1") == true, "\(error as Any)")
            #expect(cluster.hosts[0].gateway.state.withLock { $0.discarded.count } == 1)
        }
    }
}
