import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyRepositories
import GRPCCore
import GRPCNIOTransportHTTP2Posix
import Synchronization
import Testing

@testable import CoveyServer

@Suite("Limits of remote callers", .timeLimit(.minutes(10)))
struct LimitTests {
    private func caller(_ name: String, in tenant: String) throws -> Caller {
        var rights = Rights()
        rights.home = try Tenant(tenant)
        rights.permissions[rights.home] = []
        return Caller("token:\(tenant)/\(name)", rights: rights)
    }

    /// How many of 100 calls are admitted.
    private func admitted(_ limiter: CallLimiter, _ caller: Caller, _ kind: MethodRule.Class) async -> [CallLimiter
        .Ticket]
    {
        var tickets: [CallLimiter.Ticket] = []
        for _ in 0..<100 {
            if let ticket = try? await limiter.admit(caller, kind, streamsInput: false) { tickets.append(ticket) }
        }
        return tickets
    }

    @Test("each subject and class has its own rate, and a tenant twice that")
    func rates() async throws {
        let clock = TestCluster.Clock()
        var limits = RemoteLimits()
        (limits.reads, limits.writes) = (10, 2)
        let limiter = CallLimiter(RateLimit(), remote: limits) { clock.offset.withLock(\.self) }
        var counts = [await admitted(limiter, try caller("a", in: "x"), .writes).count]
        for (name, tenant) in [("a", "x"), ("b", "x"), ("c", "x"), ("a", "y")] {
            counts.append(await admitted(limiter, try caller(name, in: tenant), .reads).count)
        }
        #expect(counts == [4, 20, 20, 0, 20])
        let refusal = await #expect(throws: Throttled.self) {
            try await limiter.admit(try caller("a", in: "x"), .writes, streamsInput: false)
        }
        #expect(refusal?.delay == .milliseconds(500) && refusal?.error.remedy?.contains("api.limits.writes") == true)
        clock.offset.withLock { $0 = .milliseconds(500) }
        #expect(try await admitted(limiter, caller("a", in: "x"), .writes).count == 1)
    }

    @Test("open calls are bounded, and each that ends makes room")
    func streams() async throws {
        var limits = TestCluster.generous
        limits.streams = 3
        let (limiter, caller) = (CallLimiter(RateLimit(), remote: limits) { .zero }, try caller("a", in: "x"))
        var tickets = await admitted(limiter, caller, .sessions)
        #expect(tickets.count == 3)
        tickets.removeLast().close()
        tickets.removeLast()
        #expect(await admitted(limiter, caller, .reads).count == 2)
        #expect(tickets.count == 1)
    }

    @Test("a throttled call names its delay, the client obeys it, and input is not lost")
    func obeyed() async throws {
        var limits = TestCluster.generous
        (limits.reads, limits.sessions) = (1, 1)
        try await TestCluster.with(limits: limits) { cluster in
            let (token, other) = (try await cluster.token("operator"), try await cluster.token("viewer", in: "other"))
            try await cluster.addMachine("web")
            try await cluster.remote(token) { client in
                for number in 0..<4 {
                    #expect(try await client.machines.list().count == 1)
                    let (input, typed) = AsyncStream<ExecInput>.makeStream()
                    typed.yield(.signal(Int32(number + 1)))
                    let exit = try await client.execs.run(
                        "web", Program(arguments: ["cat"], terminal: true),
                        source: ExecSource(
                            standardInput: {
                                try await Task.sleep(for: .seconds(600))
                                return nil
                            }, control: input)
                    ) { _ in }
                    #expect(exit?.signal == Int32(number + 1))
                }
            }
            let refusal = await #expect(throws: RPCError.self) {
                try await cluster.stock { client in
                    let auth = Covey_V1_Auth.Client(wrapping: client)
                    try await withThrowingDiscardingTaskGroup { group in
                        for _ in 0..<100 {
                            group.addTask { _ = try await auth.whoAmI(.init(), metadata: .bearer(other)) }
                        }
                    }
                }
            }
            #expect(refusal?.code == .resourceExhausted && refusal?.retryDelay != nil)
        }
    }

    @Test("failed logins are recorded up to their limit, and lock out no valid token")
    func failures() async throws {
        var limits = TestCluster.generous
        limits.failures = 3
        try await TestCluster.with(limits: limits) { cluster in
            let token = try await cluster.token("viewer")
            try await cluster.remote(token) { try await $0.access.login() }
            let codes = try await cluster.stock { client in
                let auth = Covey_V1_Auth.Client(wrapping: client)
                let codes = await withTaskGroup(of: RPCError.Code?.self) { group in
                    for _ in 0..<90 {
                        group.addTask {
                            await #expect(throws: RPCError.self) {
                                try await auth.login(.init(), metadata: .bearer("x"))
                            }?.code
                        }
                    }
                    return await group.reduce(into: []) { $0.append($1) }
                }
                _ = try await auth.whoAmI(.init(), metadata: .bearer(token))
                return codes
            }
            let logins = try await cluster.local { try await $0.audit.list(AuditFilter()).entries }.filter {
                $0.method == "Auth/Login"
            }
            #expect(codes.contains(.resourceExhausted) && logins.first?.result == AuditEntry.succeeded)
            #expect(logins.count { $0.isDenial } == codes.count { $0 == .unauthenticated })
        }
    }
}
