import CoveyClient
import CoveyModel
import Synchronization
import Testing

@Suite("A tenant's trash", .timeLimit(.minutes(10)))
struct TrashAccessTests {
    private static func entry(_ kind: String, _ name: String, of tenant: String) -> Leak {
        var leak = Leak(id: "trash:\(name)", kind: kind, name: "/var/lib/covey/\(name)", reason: "")
        leak.resource = "\(kind) \(name)"
        leak.tenant = tenant
        return leak
    }

    @Test("a token lists, restores and purges its tenant's entries, as far as its role allows, and no others")
    func own() async throws {
        try await TestCluster.with { cluster in
            let entries = [
                Self.entry("volume", "data", of: "team"), Self.entry("vm", "web", of: "team"),
                Self.entry("image", "base", of: "team"), Self.entry("volume", "theirs", of: "default"),
            ]
            cluster.hosts[0].gateway.state.withLock { $0.leaks = entries }
            @Sendable func restore(_ id: String, into tenant: String? = nil, _ client: CoveyClient) async -> ErrorCode?
            {
                await failure { try await client.trash.restore(id, as: nil, in: tenant, on: "", replacing: nil) }?.code
            }
            try await cluster.remote(cluster.token("viewer")) { client async throws in
                #expect(try await client.trash.list().entries.map(\.name) == ["trash:data", "trash:web"])
                #expect(await restore("data", client) == .denied)
                #expect(await failure { try await client.trash.purge("trash:web", on: "") }?.code == .denied)
            }
            try await cluster.remote(cluster.token("operator")) { client async throws in
                for id in ["trash:theirs", "theirs", "trash:base"] {
                    #expect(await restore(id, client) == .notFound)
                    #expect(await failure { try await client.trash.purge(id, on: "") }?.code == .notFound)
                }
                #expect(await restore("data", into: "default", client) == .denied)
                #expect(await restore("data", client) == nil)
                try await client.trash.purge("trash:web", on: "")
            }
            #expect(
                try await cluster.local { try await $0.trash.list().entries.map(\.id) } == [
                    "trash:base", "trash:theirs",
                ])
        }
    }
}
