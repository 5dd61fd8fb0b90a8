import CoveyClient
import CoveyModel
import CoveyPKI
import CoveyRepositories
import CoveySystem
import FoundationEssentials
import Subprocess
import Testing

@testable import CoveyServer

@Suite("Certificates pass strict validation", .timeLimit(.minutes(10)))
struct StrictCertificateTests {
    private func succeeds(_ script: String, in directory: String) async throws -> Bool {
        try await Subprocess.run(.name("sh"), arguments: ["-ec", "cd \(directory); \(script)"], output: .discarded)
            .terminationStatus.isSuccess
    }

    private func handshake(_ options: String, _ cluster: TestCluster) async throws -> Bool {
        try await succeeds(
            "openssl s_client -connect 127.0.0.1:\(cluster.hosts[0].port) -alpn h2 -verify_return_error \(options) </dev/null",
            in: cluster.folder)
    }

    private func export(_ cluster: TestCluster) async throws {
        let ca = try await cluster.local { try await $0.access.authority().certificate }
        try writeFileAtomically("\(cluster.folder)/ca.pem", Array(ca.utf8))
    }

    @Test("the API's certificate, and those of nodes and store members")
    func fresh() async throws {
        try await TestCluster.with { cluster in
            try await export(cluster)
            #expect(try await handshake("-x509_strict -CAfile ca.pem", cluster))
            let ca = try CertificateAuthority(name: "cluster", now: Date())
            let key = try PEM.publicKey(of: PEM.newKey())
            for (name, text) in [
                "ca": try ca.keyPair().certificate,
                "node": try ca.issue(publicKey: key, dnsName: "n.covey", now: Date(), lifetime: 3600),
                "member": try ca.issue(name: "m", address: nil, isServer: true, now: Date(), lifetime: 3600)
                    .certificate,
            ] {
                try writeFileAtomically("\(cluster.folder)/\(name).pem", Array(text.utf8))
            }
            #expect(
                try await succeeds("openssl verify -x509_strict -CAfile ca.pem node.pem member.pem", in: cluster.folder)
            )
        }
    }

    @Test("an older CA is reissued, and its tokens and its exported file keep working")
    func reissue() async throws {
        try await TestCluster.with { cluster in
            let create = """
                openssl req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout old.key \
                -out old.pem -subj /CN=old -addext basicConstraints=critical,CA:true,pathlen:0 \
                -addext keyUsage=critical,keyCertSign,cRLSign -addext subjectKeyIdentifier=none \
                -addext authorityKeyIdentifier=none
                """
            try #require(try await succeeds(create, in: cluster.folder))
            let old = APIAuthority(
                certificate: try readText("\(cluster.folder)/old.pem"), key: try readText("\(cluster.folder)/old.key"))
            let access = cluster.repositories.access
            _ = try await access.authority(replacing: try await access.authority()) { old }
            // The first handshake reissues it.
            try await until { try await handshake("-CAfile old.pem", cluster) }
            #expect(try await access.authority { old }.reissued != nil)
            #expect(try await !handshake("-x509_strict -CAfile old.pem", cluster))
            try await export(cluster)
            #expect(try await handshake("-x509_strict -CAfile ca.pem", cluster))

            var api = try RemoteAPI(servers: [cluster.hosts[0].url])
            let token = try await cluster.token("viewer")
            api.token = token
            #expect(try APITokenText(token).caHash == PeerCertificate(pem: old.certificate).hash)
            try await CoveyClient.connect(to: .remote(api)) { _ = try await $0.machines.list() }
            // This pins the reissued certificate.
            try await cluster.remote(token) { _ = try await $0.machines.list() }
        }
    }
}
