import CoveyClient
import CoveyModel
import CoveyRepositories
import Synchronization
import Testing

@Suite(.timeLimit(.minutes(10))) struct TokenExchangeTests {
    @Test("an exchanged token outlasts its JWT, follows its user's grants, expires, and cannot be renewed")
    func exchange() async throws {
        try await TestCluster.with { cluster in
            @Sendable func set(granted: Bool) async throws {
                try await cluster.local("team") {
                    _ = try await $0.access.set(role: "operator", of: "group:ci", isGranted: granted)
                }
            }
            func refusal(_ token: String, hours: Int = 2) async -> ErrorCode? {
                await failure {
                    try await cluster.remote(token) { try await $0.access.exchange(ttl: .seconds(hours * 3600)) }
                }?.code
            }
            try await set(granted: true)
            #expect(await refusal("jwt.ann.guests") == .denied)
            #expect(await refusal("jwt.ann.ci", hours: 13) == .invalid)
            let token = try await cluster.remote("jwt.ann.ci") { try await $0.access.exchange(ttl: .seconds(7200)) }
                .secret
            func listing(_ token: String) async -> ErrorCode? {
                await failure { try await cluster.remote(token, tenant: "team") { try await $0.machines.list() } }?.code
            }
            cluster.clock.offset.withLock { $0 = .seconds(7000) }
            #expect(await listing("jwt.ann.ci") == .unauthenticated)
            #expect(await listing(token) == nil)
            #expect(try await cluster.remote(token) { try await $0.access.whoAmI().subject } == "user:ann")
            #expect(await refusal(token) == .invalid)
            try await set(granted: false)
            #expect(await listing(token) == .denied)
            cluster.clock.offset.withLock { $0 = .seconds(7200) }
            #expect(await listing(token) == .unauthenticated)
        }
    }
}
