import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveySystem
import Testing

@testable import CoveyServer

@Suite("Secrets", .timeLimit(.minutes(5)))
struct SecretTests {
    private func code(_ body: () async throws -> Void) async -> ErrorCode? {
        await #expect(throws: CoveyError.self) { try await body() }?.code
    }

    @Test("every node gets the key, a rotation needs the old one no more, and a lost one can be replaced")
    func keys() async throws {
        try await TestCluster.with(nodes: 2) { cluster in
            let directories = ["a", "b"].map { "\(cluster.folder)/\($0)-keys" }
            let vault = SecretVault(cluster.repositories, keys: NodeKeyRing(directory: directories[1], peers: nil))
            try await cluster.local { try await $0.secrets.create("db", value: SecretValue("first")) }
            let old = try #require(try listFolder(directories[1]).first)
            try removeTree(directories[0])
            #expect(try await cluster.local { try await $0.secrets.rotateKey() }.unreadable.isEmpty)
            try removeFile("\(directories[1])/\(old)")
            #expect(try await vault.open("db", in: "default").value.text == "first")

            for directory in directories { try removeTree(directory) }
            #expect(await code { _ = try await vault.open("db", in: "default") } == .corrupt)
            #expect(try await cluster.local { try await $0.secrets.rotateKey() }.unreadable == ["default/db"])
            try await cluster.local { try await $0.secrets.set("db", value: SecretValue("second")) }
            #expect(try await vault.open("db", in: "default").value.text == "second")
        }
    }

    @Test(
        "a tenant's CA is its own, its certificate needs no key, and a key without secrets is replaced when it is lost")
    func authorities() async throws {
        try await TestCluster.with { cluster in
            let directory = "\(cluster.folder)/a-keys"
            let vault = SecretVault(cluster.repositories, keys: NodeKeyRing(directory: directory, peers: nil))
            func authority(_ tenant: String?, orElse new: String) async throws -> String {
                try await vault.proxyCA(of: tenant) { (new, SecretValue(new)) }.text
            }
            for tenant in [nil, "default", "team"] { _ = try await authority(tenant, orElse: tenant ?? "store") }
            _ = try await vault.rotate()
            try await cluster.repositories.tenants.remove(Tenant("team"))
            #expect(try await authority(nil, orElse: "new") == "store")
            #expect(try await authority("default", orElse: "new") == "default")
            #expect(try await authority("team", orElse: "new") == "new")

            try removeTree(directory)
            #expect(try await vault.proxyCertificate(of: "default") == "default")
            try await cluster.local { try await $0.secrets.create("db", value: SecretValue("first")) }
            #expect(try await vault.proxyCertificate(of: "default") == nil)
            try removeTree(directory)
            let refused = await code {
                _ = try await cluster.local { try await $0.secrets.create("more", value: SecretValue("x")) }
            }
            #expect(refused == .corrupt)
        }
    }

    @Test("a value that cannot be used is refused, and not quoted")
    func badInput() async throws {
        try await TestCluster.with { cluster in
            let cases = [
                ("", []), ("hidden\r\nX: y", ["a.example"]), ("hidden", ["10.0.0.1"]),
                (String(repeating: "hidden", count: 3000), []),
            ]
            for (value, hosts) in cases {
                let error = await #expect(throws: CoveyError.self) {
                    try await cluster.local {
                        try await $0.secrets.create("s", value: SecretValue(value), hosts: hosts)
                    }
                }
                #expect(error?.code == .invalid && error?.remedy != nil && error?.message.contains("hidden") == false)
            }
        }
    }

    @Test("giving a VM a secret needs secret:use in its tenant, and is audited")
    func use() async throws {
        try await TestCluster.with { cluster in
            let limited = try await cluster.token("vm:* secret:read")
            let allowed = try await cluster.token("operator")
            try await cluster.addMachine("web")
            try await cluster.local("team") { try await $0.secrets.create("own", value: SecretValue("hidden")) }
            try await cluster.local { try await $0.secrets.create("foreign", value: SecretValue("hidden")) }
            func give(_ name: String, _ token: String, asHeader: Bool) async throws {
                var change = MachineChange()
                if asHeader {
                    change.secrets.headers = [
                        HeaderRule(host: try HostPattern(checking: "a.example"), name: "X", value: "${secrets.\(name)}")
                    ]
                } else {
                    change.secrets.added = [try #require(SecretUse("X=\(name)"))]
                }
                try await cluster.remote(token) { [change] in try await $0.machines.update("web", change) }
            }
            for asHeader in [false, true] {
                #expect(await code { try await give("own", limited, asHeader: asHeader) } == .denied)
                #expect(await code { try await give("foreign", allowed, asHeader: asHeader) } == .notFound)
                try await give("own", allowed, asHeader: asHeader)
            }
            let directory = "\(cluster.folder)/a"
            let log = try listFolder(directory).map { try readText("\(directory)/\($0)") }.joined()
            #expect(log.ranges(of: /Secrets\\?\/Use/).count == 2 && !log.contains("hidden"))
        }
    }
}
