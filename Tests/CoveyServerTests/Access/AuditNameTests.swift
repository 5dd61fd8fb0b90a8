import CoveyClient
import CoveyModel
import CoveyRepositories
import Testing

@testable import CoveyServer

@Suite("The audit log names the caller and the resource", .timeLimit(.minutes(10)))
struct AuditNameTests {
    @Test("an entry has the resource's name and id, whether the request gave an id or nothing")
    func resources() async throws {
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            try await cluster.local { client async throws in
                _ = try await client.machines.create(MachineRequest(image: "base"))
                let machine = try #require(try await client.machines.list().first).metadata
                _ = try await client.machines.delete(String("\(machine.id)".suffix(8)), force: true)
                let entries = try await client.audit.list(AuditFilter()).entries
                #expect(
                    entries.map { [$0.method, $0.resource, $0.resourceID] }
                        == ["Create", "Delete"].map { ["VirtualMachines/\($0)", machine.name, "\(machine.id)"] })
            }
        }
    }

    @Test("a console session is recorded from its creation to its logout, with its creator")
    func sessions() async throws {
        try await TestCluster.withHTTP { cluster, admin in
            let (http, token) = (RawHTTP(port: admin.port), try await cluster.token("admin"))
            let creator = try await cluster.remote(token) { try await $0.access.whoAmI().subject }
            let url = try await cluster.remote(token) { try await $0.access.loginURL(role: "viewer").url }
            let login = try await http("POST", "/v1/session", #"{"code":"\#(url.drop { $0 != "#" }.dropFirst())"}"#)
            let (cookie, key) = (try #require(login.headers["set-cookie"]), try #require(login["key"]?.text))
            let headers = ["Cookie: \(cookie.prefix { $0 != ";" })", "Covey-Session-Key: \(key)"]
            for _ in 0..<2 { #expect(try await http("DELETE", "/v1/session", headers: headers).status == 200) }
            var filter = AuditFilter()
            filter.subject = creator
            let entries = try await cluster.remote(token) { [filter] in try await $0.audit.list(filter).entries }
            try #require(entries.map(\.method) == ["Auth/CreateLoginURL", "Auth/Login", "Auth/Logout"])
            let name = try #require(entries[0].resource)
            #expect(entries.dropFirst().allSatisfy { $0.subject == "token:team/\(name)" && $0.creator == creator })
        }
    }

    @Test("a tenant's administrator sees its quota changes and its tokens' denials, but no name of another tenant")
    func tenants() async throws {
        try await TestCluster.with { cluster in
            let (own, other) = (try await cluster.token("admin"), try await cluster.token("admin", in: "other"))
            let subject = try await cluster.remote(own) { try await $0.access.whoAmI().subject }
            try await cluster.local { _ = try await $0.tenants.setQuota(of: "team", [.vms: 1]) }
            _ = await failure { try await cluster.remote(own, tenant: "other") { try await $0.machines.get("web") } }
            func entries(_ token: String, subject: String? = nil) async throws -> [AuditEntry] {
                var filter = AuditFilter()
                filter.subject = subject
                return try await cluster.remote(token) { [filter] in try await $0.audit.list(filter).entries }
            }
            #expect(try await entries(own).count { $0.method == "Tenants/SetQuota" } == 1)
            #expect(try await entries(own).filter(\.isDenial).map { [$0.subject, $0.tenant] } == [[subject, "other"]])
            let seen = try await entries(other).filter(\.isDenial)
            #expect(seen.map { [$0.subject, $0.source, $0.callerTenant] } == [["another tenant", "-", nil]])
            #expect(try await entries(other, subject: subject) == [])
        }
    }
}
