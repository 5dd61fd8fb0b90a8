import CoveyModel
import CoveySystem
import Glibc
import Testing

@testable import CoveyGuest

private func block(_ text: String) -> String { "-----BEGIN CERTIFICATE-----\n\(text)\n-----END CERTIFICATE-----\n" }

@Suite("The CAs that a guest trusts") final class TrustTests {
    private let a = block("AAAA")
    private let b = block("BBBB")
    private let c = block("CCCC")
    private let root = "/tmp/cvy-guest-\(UInt32.random(in: .min ... .max))"

    private var store: SystemStore { SystemStore(bundle: "\(root)/certs/bundle", anchors: "\(root)/anchors") }

    deinit { try? removeTree(root) }

    @discardableResult
    private func write(_ path: String, _ text: String) throws -> String {
        try makeFolder(parentFolder("\(root)/\(path)"))
        try writeFileAtomically("\(root)/\(path)", Array(text.utf8))
        return "\(root)/\(path)"
    }

    private func certificates(_ path: String?) -> [String] { PEM.certificates(in: TrustFile.read(path ?? "")) }

    /// It writes only below the test's directory, whatever the settings of this host name.
    private func trust(_ loop: EventLoop, isOwn: Bool = true, watching: String? = nil) -> GuestTrust {
        let trust = GuestTrust(
            loop: loop, directory: "\(root)/run", findStore: { [store] in store },
            isOwn: { [root] in isOwn && $0.hasPrefix(root + "/") },
            watching: watching)
        trust.install([c])
        return trust
    }

    @Test("a bundle gets each certificate once, loses those that are gone, and else keeps every byte")
    func bundle() {
        func merged(_ text: String, without gone: Set<String> = [], with wanted: [String]) -> String {
            String(decoding: PEM.merged(Array(text.utf8), removing: gone, adding: wanted), as: UTF8.self)
        }
        let key = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"
        #expect(PEM.certificates(in: Array((key + "x-y\r\n" + a.replacing("\n", with: "\r\n")).utf8)) == [a])
        #expect(PEM.certificates(in: Array("-----BEGIN CERTIFICATE-----\nAAAA\n".utf8)) == [])
        #expect(PEM.certificates(in: Array((a.dropLast() + b.dropLast()).utf8)) == [a, b])
        #expect(merged("# one\n\n" + a, with: [a]) == "# one\n\n" + a)
        #expect(merged(String(a.dropLast()), with: [b, b]) == a + b)
        #expect(merged(a + b, without: [b, c], with: [c]) == a + c)
    }

    @Test("certificates come into the distribution's places and go with the next start that does not name them")
    func systemStore() throws {
        let real = try write("certs/real", a)
        #expect(symlink("real", store.bundle) == 0)
        try store.settle([]) { _ in true }
        #expect(!fileExists(store.anchors))
        try store.settle([b, c]) { _ in true }
        #expect(certificates(store.bundle) == [a, b, c])
        let before = try FileFacts(real)
        try store.settle([b, c]) { _ in true }
        #expect(try FileFacts(real) == before, "what is as it should be is not written")

        try write("anchors/mine.pem", a)
        try store.settle([c]) { _ in true }
        #expect(certificates(store.bundle) == [a, c])
        #expect(try FileFacts(store.bundle).kind == .link)
        try store.settle([]) { _ in true }
        #expect(certificates(store.bundle) == [a])
        #expect(try listFolder(store.anchors) == ["mine.pem"])
    }

    @Test("a running VM's new certificates are written to its disk, and a boot repairs those that a power cut has torn")
    func durable() throws {
        try write("certs/bundle", a)
        let trust = trust(try EventLoop())
        var synced: [String] = []
        trust.update([b]) { synced.append($0) }
        let anchor = "\(store.anchors)/\(PEM.name(of: b)).pem"
        #expect(synced == [store.bundle, anchor, store.anchors])

        try write("certs/bundle", a)
        try writeFileAtomically(anchor, [])
        try store.settle([b]) { _ in true }
        #expect(certificates(store.bundle) == [a, b] && certificates(anchor) == [b])
    }

    @Test("a copy's new host keys are written to its disk, and so is the removal of the old ones")
    func hostKeys() throws {
        let generator = try write("keygen", "#!/bin/sh\nfor key; do :; done; echo new >$key; echo new >$key.pub\n")
        try #require(chmod(generator, 0o755) == 0)
        let folder = "\(root)/ssh"
        func renew() throws -> [String] {
            var synced: [String] = []
            try write("ssh/ssh_host_rsa_key", "old")
            try MachineIdentity.renewHostKeys(in: folder, with: generator, patience: .seconds(60)) { synced.append($0) }
            return synced
        }
        #expect(try renew() == [folder])
        try write("ssh/sshd_config", "")
        let synced = try renew()
        let keys = try listFolder(folder).filter { $0.hasPrefix("ssh_host_") }.map { "\(folder)/\($0)" }
        #expect(keys.count == 4 && Set(synced) == Set(keys + [folder]) && synced.last == folder)
    }

    @Test("no variable replaces a program's own CAs while there are no others, and a later bundle is used")
    func withoutBundle() throws {
        let loop = try EventLoop()
        let trust = trust(loop)
        let environment = ["HOME": root]
        let variables = trust.prepare(environment)
        #expect(variables["SSL_CERT_FILE"] == nil && variables["REQUESTS_CA_BUNDLE"] == nil)
        #expect(certificates(variables["NODE_EXTRA_CA_CERTS"]) == [c])
        #expect(Array(store.installed.values) == [[c]])
        trust.offer(publicRoots: Array(b.utf8))
        #expect(certificates(trust.prepare(environment)["SSL_CERT_FILE"]) == [b, c])
        try write("certs/bundle", a)
        #expect(trust.prepare(environment)["SSL_CERT_FILE"] == store.bundle)
        #expect(certificates(store.bundle) == [a, c])
    }

    @Test("the files that an image names are extended in memory, and followed when they change")
    func ownSettings() throws {
        let loop = try EventLoop()
        try write("certs/bundle", a)
        let own = try write("own.pem", b)
        let certifi = try write("venv/lib/python3.13/site-packages/certifi/cacert.pem", a + block("DDDD"))
        let gits = try write("git.pem", b)
        try write(".gitconfig", "[http]\n\tsslCAInfo = \(gits)\n")
        let variables = trust(loop).prepare([
            "HOME": root, "PATH": "\(root)/venv/bin", "CURL_CA_BUNDLE": own, "NODE_EXTRA_CA_CERTS": own,
            "SSL_CERT_FILE": "/missing", "DENO_CERT": "/missing",
        ])
        #expect(certificates(variables["CURL_CA_BUNDLE"]) == [b, c])
        #expect(certificates(variables["NODE_EXTRA_CA_CERTS"]) == [b, c])
        #expect(variables["GIT_SSL_CAINFO"] == nil && variables["REQUESTS_CA_BUNDLE"] == nil)
        #expect(certificates(gits) == [b, c])
        #expect(variables["SSL_CERT_FILE"] == nil && variables["DENO_CERT"] == nil)
        #expect(certificates(own) == [b] && certificates(certifi) == [a, block("DDDD"), c])

        let following = trust(loop)
        let joined = following.prepare(["HOME": root, "SSL_CERT_FILE": own])["SSL_CERT_FILE"]
        try write("own.pem", b + a)
        try loop.turn(limit: .seconds(10))
        withExtendedLifetime(following) { #expect(certificates(joined) == [b, a, c]) }
    }

    @Test("no variable is introduced that a program prefers to the CAs that it names")
    func ownChoice() throws {
        try write("certs/bundle", a)
        let trust = trust(try EventLoop())
        let introduced = ["SSL_CERT_FILE", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", "NODE_EXTRA_CA_CERTS", "DENO_CERT"]
        #expect(Set(trust.prepare(["HOME": root]).keys) == Set(introduced))
        #expect(trust.prepare(["HOME": root, "SSL_CERT_DIR": "\(root)/private"])["SSL_CERT_FILE"] == nil)
        let named = ["HOME": root, "REQUESTS_CA_BUNDLE": try write("own.pem", b)]
        #expect(certificates(trust.prepare(named)["REQUESTS_CA_BUNDLE"]) == [b, c])
    }

    @Test("certifi gets the current certificates where a command finds it, and loses only those again")
    func certifi() throws {
        try write("certs/bundle", a)
        let files = try ["app/.venv", "tool"].map {
            try write("\($0)/lib/python3.13/site-packages/certifi/cacert.pem", a)
        }
        let trust = trust(try EventLoop())
        _ = trust.prepare(
            ["HOME": root], arguments: ["sh", "-c", "\(root)/tool/bin/python x"], directory: "\(root)/app")
        #expect(files.map(certificates) == [[a, c], [a, c]])
        try TrustFile.write(Array(block("DDDD").utf8), to: files[0], .append)
        trust.install([b])
        #expect(files.map(certificates) == [[a, block("DDDD"), b], [a, b]])
        #expect(ProgramBundle.withoutSection(TrustFile.read(files[1])) == Array(a.utf8))
    }

    @Test("a certifi that is installed while a command runs gets them at once", .enabled(if: geteuid() == 0))
    func installedLater() throws {
        try write("certs/bundle", a)
        let loop = try EventLoop()
        let trust = trust(loop, watching: root)
        _ = trust.prepare(["HOME": root])
        let files = ["env/lib/python3.13/site-packages", "checkout/vendor"].map { "\(root)/\($0)/certifi/cacert.pem" }
        for file in files.reversed() {
            try makeFolder(parentFolder(file))
            try TrustFile.write(Array(a.utf8), to: file, .create)
        }
        for _ in 0..<10_000 where certificates(files[0]).count == 1 { try loop.turn(limit: .milliseconds(5)) }
        withExtendedLifetime(trust) { #expect(files.map(certificates) == [[a, c], [a]]) }
    }

    @Test("a store that is mounted from elsewhere is not written")
    func mounted() throws {
        try write("certs/bundle", a)
        let variables = trust(try EventLoop(), isOwn: false).prepare(["HOME": root])
        #expect(certificates(variables["SSL_CERT_FILE"]) == [a, c])
        #expect(certificates(store.bundle) == [a] && !fileExists(store.anchors))
        #expect(TrustFile.isOnRootDisk("/etc") && !TrustFile.isOnRootDisk("/proc/version"))
    }

    @Test("Java's stores get the current certificates in the place of earlier ones, and a damaged one is left alone")
    func java() throws {
        #expect(
            SHA1.digest(Array(repeating: 97, count: 1000)).hexadecimal == "291e9a6c66994949b57ba5e650361e98fc36b1ba")
        let header: [UInt8] = [0xFE, 0xED, 0xFE, 0xED, 0, 0, 0, 2, 0, 0, 0, 0]
        let jks = header + SHA1.digest("changeit".utf8.flatMap { [0, $0] } + "Mighty Aphrodite".utf8 + header)
        let pkcs12: [UInt8] = [
            0x30, 22, 2, 1, 3, 0x30, 17, 6, 9, 0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 7, 1, 0xA0, 4, 4, 2, 0x30, 0,
        ]
        for empty in [jks, pkcs12] {
            let first = try #require(JavaKeyStore([a, b]).added(to: empty, password: nil))
            #expect(first != empty && JavaKeyStore([a, b]).added(to: first, password: nil) == first)
            #expect(
                JavaKeyStore([c]).added(to: first, password: nil) == JavaKeyStore([c]).added(to: empty, password: nil))
            #expect(JavaKeyStore([]).added(to: first, password: nil) == empty)
            for length in first.indices {
                #expect(JavaKeyStore([c]).added(to: Array(first[..<length]), password: nil) == nil)
            }
        }
    }
}
