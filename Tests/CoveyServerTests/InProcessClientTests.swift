import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyServer
import Testing

@Suite(.timeLimit(.minutes(5))) struct InProcessClientTests {
    @Test("a front end has its caller's tenant and permissions, and the audit log names that caller")
    func identity() async throws {
        try await TestServer.with { test in
            _ = try await test.addMachine("web")
            let token = try await CoveyClient.connect(to: test.endpoint, tenant: "team") {
                try await $0.access.createToken("ci", role: "viewer", ttl: nil).secret
            }
            try await test.server.withInProcessAPI { api in
                for token in [nil, "wrong"] {
                    let error = await failure {
                        try await CoveyClient(api, for: .remote(address: "127.0.0.1:9", token: token))
                    }
                    #expect(error?.code == .unauthenticated)
                }
                let viewer = try await CoveyClient(api, for: .remote(address: "127.0.0.1:9", token: token))
                #expect(try await viewer.machines.list().isEmpty && viewer.tenant == "team")
                #expect(await failure { try await viewer.machines.stop("web") }?.code == .denied)
                let user = try await CoveyClient(api, for: .local(uid: 4321, gid: 4321, groups: []))
                _ = try await user.machines.stop("web")
                let stops = try await user.audit.list(AuditFilter()).entries.filter {
                    $0.method == "VirtualMachines/Stop"
                }
                #expect(stops.contains { $0.source == "127.0.0.1:9" && $0.isDenial })
                #expect(stops.contains { $0.subject.contains("4321") && !$0.isDenial })
            }
        }
    }

    @Test("a stream delivers changes, and ends when its client leaves or times out")
    func streams() async throws {
        try await TestServer.with { test in
            let id = try await test.addMachine("web").metadata.id
            try await test.server.withInProcessAPI { api in
                let client = try await CoveyClient(api, for: .local(uid: 0, gid: 0, groups: []))
                async let seen = client.machines.watchUntil(id) { $0.status.exitCode != nil }
                let timeout = await failure {
                    try await client.machines.wait(id, within: .milliseconds(50)) { _ in false }
                }
                #expect(timeout?.code == .deadline)
                try await test.repositories.machines.updateStatus(id) { $0.exitCode = 3 }
                #expect(try await seen?.status.exitCode == 3)
            }
        }
    }
}
