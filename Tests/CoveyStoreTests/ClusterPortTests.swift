internal import CoveyModel
internal import CoveyRepositories
internal import CoveyTesting
internal import Testing

@Suite("Claims of cluster ports", .timeLimit(.minutes(5)))
struct ClusterPortTests {
    /// Creates a VM on its tenant's default network; one with cluster ports only is not bound to a node.
    @discardableResult
    private func create(
        _ fixture: Fixture, _ name: String, of tenant: String = "default", cluster: String = "", published: String = ""
    ) async throws -> VirtualMachine {
        let tenant = try Tenant(tenant)
        let network = try await fixture.repositories.networks.ensureDefault(tenant, avoiding: [], withIPv6: false)
        var spec = MachineSpec(image: "debian")
        spec.networks = [NetworkAttachment(network: "default", networkID: network.metadata.id)]
        (spec.clusterPorts, spec.ports) = (PublishedPort.list(cluster) ?? [], PublishedPort.list(published) ?? [])
        return try await fixture.machines.create(
            tenant, name: name, spec: spec, node: spec.ports.isEmpty ? nil : fixture.node, requestID: name
        ).machine
    }

    private func makeFixture() async throws -> Fixture {
        let fixture = try await Fixture()
        try await fixture.repositories.nodes.register(Node.simulated("a", id: fixture.node))
        return fixture
    }

    @Test(
        "one tenant's VMs share a port on one address; other tenants and published ports are refused until it is free")
    func conflicts() async throws {
        let fixture = try await makeFixture()
        let sharing = [
            try await create(fixture, "one", cluster: "0.0.0.0:80:80"),
            try await create(fixture, "two", cluster: "0.0.0.0:80:8080"),
        ]
        try await create(fixture, "local", published: "81:80")
        try await create(fixture, "udp", of: "team", cluster: "80:80/udp")
        for (tenant, cluster, published, code, reason) in [
            ("team", "0.0.0.0:80:80", "", ErrorCode.conflict, "a cluster port of another tenant"),
            ("default", "192.0.2.1:80:80", "", .conflict, "a cluster port of vm"),
            ("default", "", "80:80", .conflict, "a cluster port of vm"),
            ("default", "0.0.0.0:81:80", "", .conflict, "published by vm local"),
            ("default", "[::]:82:80", "", .invalid, "needs IPv6"),
        ] {
            let error = try await refusal {
                try await create(fixture, "late", of: tenant, cluster: cluster, published: published)
            }
            #expect(error?.code == code && error?.message.contains(reason) == true, "\(String(describing: error))")
        }
        try await fixture.machines.remove(sharing[0].metadata.id)
        _ = try await fixture.machines.updateSpec(sharing[1].metadata.id) { $0.clusterPorts = [] }
        try await create(fixture, "late", of: "team", cluster: "0.0.0.0:80:80")
        #expect(try await fixture.repositories.clusterPorts.list().items.map(\.tenant) == ["team", "team"])
    }

    @Test("of tenants that claim one port at once, as a cluster port or a published port, one gets it")
    func race() async throws {
        let fixture = try await makeFixture()
        let winners = try await withThrowingTaskGroup(of: Bool.self) { group in
            for number in 0..<12 {
                let (cluster, published) = number % 2 == 0 ? ("80:80", "") : ("", "80:80")
                group.addTask {
                    try await refusal {
                        try await create(fixture, "vm", of: "t\(number)", cluster: cluster, published: published)
                    } == nil
                }
            }
            return try await group.reduce(0) { $0 + ($1 ? 1 : 0) }
        }
        #expect(winners == 1)
    }

    @Test("a published port becomes a cluster port in one update, counts for the quota, and is not copied")
    func conversion() async throws {
        let fixture = try await makeFixture()
        let id = try await create(fixture, "web", published: "80:80").metadata.id
        let web = try await fixture.machines.updateSpec(id) { ($0.clusterPorts, $0.ports) = ($0.ports, []) }.machine
        #expect(try await fixture.repositories.clusterPorts.list().items.map(\.interface) == web.spec.networks)
        #expect(try await fixture.repositories.tenants.recount(.standard)[.ports] == 1)
        let clone = MachineClone(of: web)
        #expect(clone.spec.hostPorts == [] && clone.left == ["cluster port 80:80 of vm web"])
    }

    @Test("a cluster with a node that is not upgraded has no cluster ports")
    func upgrade() async throws {
        let fixture = try await makeFixture()
        try await fixture.repositories.nodes.formCluster(id: "1")
        try await fixture.repositories.nodes.updateStatus(fixture.node) { $0.features = [] }
        #expect(try await refusal { try await create(fixture, "web", cluster: "80:80") }?.code == .unsupported)
    }
}
