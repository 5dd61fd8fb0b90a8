import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyPKI
import CoveyRepositories
import CoveySystem
import FoundationEssentials
import GRPCCore
import GRPCNIOTransportHTTP2Posix
import SwiftProtobuf
import Synchronization
import Testing

@testable import CoveyServer

@Suite("Remote credentials", .timeLimit(.minutes(10)))
struct CredentialTests {
    @Test("a token is enough to connect, acts in its own tenant on any node, and is stored and logged nowhere")
    func token() async throws {
        try await TestCluster.with(nodes: 2) { cluster in
            let token = try await cluster.token("operator")
            try await cluster.addMachine("web")
            var api = try RemoteAPI(servers: ["https://127.0.0.1:1", cluster.hosts[1].url])
            api.token = token
            try await CoveyClient.connect(to: .remote(api)) { client async throws in
                #expect(try await client.machines.list().map(\.metadata.name) == ["web"])
                #expect(client.tenant == "team")
                #expect(try await client.system.version().root == nil)
                #expect(await failure { try await client.access.deleteToken(token) }?.code == .denied)
            }
            // The VM's node answers, and takes the empty tenant for the caller's.
            let renamed = try await cluster.stock(on: 1) {
                try await Covey_V1_VirtualMachines.Client(wrapping: $0)
                    .rename(.with { ($0.name, $0.newName) = ("web", "www") }, metadata: .bearer(token))
            }
            #expect(renamed.virtualMachine.metadata.tenant == "team")
            var filter = AuditFilter()
            filter.tenant = "team"
            let entries = try await cluster.local { [filter] in try await $0.audit.list(filter).entries }
                .filter { $0.subject.hasPrefix("token:team/") }
            #expect(
                entries.map { "\($0.node) \($0.method) \($0.result)" } == [
                    "b Tokens/List denied", "b Tokens/Delete denied", "b VirtualMachines/Rename ok",
                ])
            #expect(entries.allSatisfy { $0.source.hasPrefix("127.0.0.1:") })
            let secret = try APITokenText(token).secret
            let stored = try await cluster.repositories.store.list("access/").entries.flatMap(\.value)
            #expect(!String(decoding: stored, as: UTF8.self).contains(secret))
            #expect(try readText("\(cluster.folder)/b/000000000001.jsonl").contains(secret) == false)
        }
    }

    @Test("a server under another CA gets no token, also after a rotation")
    func pin() async throws {
        try await TestCluster.with { cluster in
            var api = try RemoteAPI(servers: [cluster.hosts[0].url])
            api.token = try await cluster.token("viewer")
            let before = DaemonEndpoint.remote(api)
            _ = try await CoveyClient.connect(to: before) { try await $0.system.version() }
            try await cluster.local { try await $0.access.authority(rotates: true) }
            let error = await failure { try await CoveyClient.connect(to: before) { try await $0.system.version() } }
            #expect(error?.code == .unauthenticated && error?.message.contains("not valid under the CA") == true)
            api.token = try await cluster.token("viewer")
            _ = try await CoveyClient.connect(to: .remote(api)) { try await $0.system.version() }
        }
    }

    @Test("a client certificate counts while it is registered, and never as a node's unless the cluster's CA signed it")
    func certificates() async throws {
        try await TestCluster.with { cluster in
            let (ca, key) = (try CertificateAuthority(name: "mine", now: Date()), PEM.newKey())
            var api = try RemoteAPI(servers: [cluster.hosts[0].url])
            (api.certificate, api.caHash) = (
                "\(cluster.folder)/client.pem", try await cluster.local { try await $0.access.authority().hash }
            )
            func use(_ name: String) throws -> String {
                let certificate = try ca.issue(
                    publicKey: PEM.publicKey(of: key), dnsName: name, now: Date(), lifetime: 600)
                try writeFileAtomically("\(cluster.folder)/client.pem", Array((certificate + key).utf8))
                return certificate
            }
            func subject() async throws -> String {
                try await CoveyClient.connect(to: .remote(api)) { try await $0.access.whoAmI().subject }
            }
            let certificate = try use("laptop")
            #expect(await failure(subject)?.code == .unauthenticated)
            try await cluster.local("team") {
                try await $0.access.createToken("laptop", role: "viewer", certificate: certificate)
            }
            #expect(try await subject() == "token:team/laptop")
            try await cluster.local { try await $0.access.deleteToken("laptop") }
            #expect(await failure(subject)?.code == .unauthenticated)
            _ = try use(NodeIdentity.dnsName(of: cluster.hosts[0].id))
            #expect(await failure(subject)?.code == .unavailable)
        }
    }

    @Test("a JWT has the roles of its user and groups")
    func jwt() async throws {
        try await TestCluster.with { cluster in
            #expect(
                await failure { try await cluster.remote("jwt.u1.dev") { try await $0.machines.list() } }?.code
                    == .denied)
            try await cluster.local("team") {
                try await $0.access.set(role: "operator", of: "group:dev", isGranted: true)
            }
            try await cluster.local {
                try await $0.access.set(role: "viewer", of: "user:u2", allTenants: true, isGranted: true)
            }
            try await cluster.remote("jwt.u1.dev") { client async throws in
                #expect(try await client.access.can("vm:create"))
                #expect(try await client.access.can("node:read") == false)
            }
            try await cluster.remote("jwt.u2.ops", tenant: "team") { client async throws in
                #expect(try await client.access.can("node:read"))
                #expect(try await client.access.can("vm:create") == false)
            }
            let typo = await failure {
                try await cluster.local("team") {
                    try await $0.access.set(role: "operator", of: "group:deb", isGranted: false)
                }
            }
            #expect(typo?.code == .notFound)
        }
    }

    @Test("an open stream on another node ends when its credential does", arguments: ["revoked", "expired", "grant"])
    func streams(_ how: String) async throws {
        try await TestCluster.with(nodes: 2) { cluster in
            try await cluster.local("team") {
                try await $0.access.set(role: "operator", of: "user:u1", isGranted: true)
            }
            let token = how == "grant" ? "jwt.u1.none" : try await cluster.token("operator", ttl: .seconds(60))
            try await cluster.addMachine("web")
            let (input, typing) = AsyncStream<ExecInput>.makeStream()
            defer { typing.finish() }
            async let ended = failure {
                try await cluster.remote(token, on: 1) {
                    try await $0.execs.run(
                        "web", Program(arguments: ["sh"]),
                        source: ExecSource(standardInput: {
                            for await _ in input {}
                            return nil
                        })
                    ) { _ in }
                }
            }
            try await until { cluster.hosts[1].gateway.state.withLock { !$0.commands.isEmpty } }
            switch how {
            case "revoked": try await cluster.local { try await $0.access.deleteToken(token) }
            case "expired": cluster.clock.offset.withLock { $0 = .seconds(60) }
            default:
                try await cluster.local("team") {
                    try await $0.access.set(role: "operator", of: "user:u1", isGranted: false)
                }
            }
            #expect(await ended?.code == (how == "grant" ? .denied : .unauthenticated))
        }
    }

    @Test("the rules are used for at most a second without a read")
    func cache() async throws {
        try await TestCluster.with { cluster in
            let text = try APITokenText(try await cluster.token("viewer"))
            let cache = AccessCache(cluster.repositories.access) { cluster.clock.offset.withLock { $0 } }
            try await cluster.repositories.access.remove(try #require(try await cache.state().token(text)))
            cluster.clock.offset.withLock { $0 = .milliseconds(999) }
            #expect(try await cache.state().token(text) != nil)
            cluster.clock.offset.withLock { $0 = .seconds(1) }
            #expect(try await cache.state().token(text) == nil)
        }
    }

    @Test("a token lasts from a second to 3650 days")
    func lifetime() async throws {
        try await TestCluster.with { cluster in
            #expect(await failure { try await cluster.token("viewer", ttl: .seconds(3650 * 86400)) } == nil)
            for ttl in [Duration.milliseconds(500), .seconds(3651 * 86400)] {
                #expect(await failure { try await cluster.token("viewer", ttl: ttl) }?.code == .invalid)
            }
        }
    }

    @Test("nobody grants more than they hold, or for longer, or sees another tenant's tokens and roles")
    func delegation() async throws {
        try await TestCluster.with { cluster in
            _ = try await cluster.token("admin", in: "other")
            try await cluster.local("other") { try await $0.access.createRole("secret", permissions: ["vm:read"]) }
            try await cluster.local { try await $0.access.createRole("hosts", permissions: ["host-port:use"]) }
            try await cluster.remote(try await cluster.token("admin", ttl: .seconds(600))) { client in
                let access = client.access
                let attempts: [() async throws -> Void] = [
                    { _ = try await access.createToken("x", role: "cluster-admin") },
                    { _ = try await access.createToken("x", role: "viewer", allTenants: true) },
                    { _ = try await access.createToken("x", role: "hosts") },
                    { _ = try await access.createRole("x", permissions: ["vm:*", "host-network:use"]) },
                    { _ = try await access.set(role: "hosts", of: "user:u1", isGranted: true) },
                    { _ = try await access.set(role: "cluster-admin", of: "user:u1", isGranted: true) },
                    { _ = try await access.deleteRole("hosts") },
                ]
                for attempt in attempts { #expect(await failure(attempt)?.code == .denied) }
                #expect(
                    await failure { try await access.createRole("viewer", permissions: ["vm:*"]) }?.code == .conflict)
                #expect(await failure { try await access.createToken("x", role: "secret") }?.code == .notFound)
                #expect(try await access.createRole("runner", permissions: ["vm:*"]).metadata.tenant == "team")
                let child = try await access.createToken("child", role: "runner").token
                #expect(try await access.whoAmI().expiresAt == child.spec.expiresAt)
                #expect(await failure { try await access.deleteRole("runner") }?.code == .conflict)
                #expect(try await access.listTokens().map(\.metadata.tenant) == ["team", "team"])
                let roles = try await access.listRoles()
                #expect(!roles.contains { $0.metadata.name == "secret" })
                #expect(roles.flatMap(\.status.grants).allSatisfy { $0.tenant == "team" })
                #expect(try await client.audit.list(AuditFilter()).entries.allSatisfy { $0.tenant == "team" })
            }
            #expect(
                await failure { try await cluster.local { try await $0.tenants.delete("team") } }?.code == .conflict)
        }
    }

    @Test("no credential is issued while a node is older, or while a tenant's VMs are unrestricted by default")
    func preconditions() async throws {
        try await TestCluster.with { cluster in
            try await cluster.addMachine("web", in: "old")
            _ = try await cluster.token("viewer", in: "old")
            #expect(
                await failure { try await cluster.token("operator", in: "old") }?.remedy?.contains("--allow none")
                    == true)
            try await cluster.local { try await $0.tenants.setReach(of: "old", AddressPolicy(texts: ["all"])) }
            _ = try await cluster.token("operator", in: "old")
            _ = try await cluster.token("operator", in: "default")
            #expect(try await cluster.local { try await $0.tenants.get(of: "default").spec.reach } == AddressPolicy())
            try await cluster.repositories.nodes.updateStatus(cluster.hosts[0].id) { $0.features = [] }
            #expect(await failure { try await cluster.token("viewer") }?.code == .unsupported)
        }
    }
}
