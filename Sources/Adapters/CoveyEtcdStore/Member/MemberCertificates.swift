internal import CoveyModel
internal import CoveyPKI
internal import CoveySystem
internal import Crypto
internal import FoundationEssentials
internal import Glibc

/// The certificates of a member of our own: an authority that is made once, and certificates for the member and for
/// us that are made anew long before they end. The member reads its own at each connection.
struct MemberCertificates: Sendable {
    private static let day: TimeInterval = 24 * 3600
    /// How long the others last.
    static let life = 90 * day
    private let folder: MemberFolder
    private let host: String?
    private let life: TimeInterval
    private var place: String { "\(folder.path)/pki" }

    /// Certificates in a member's folder.
    ///
    /// - Parameters:
    ///   - host: The address where others reach it; nil is loopback alone.
    ///   - life: How long those of members and clients last, in seconds.
    init(_ folder: MemberFolder, host: String? = nil, life: TimeInterval = Self.life) {
        self.folder = folder
        self.host = host
        self.life = life
    }

    /// Takes over the authority that all members share: `ca.pem`, which may have several certificates while one
    /// authority gives way to another, and `ca.key`, which belongs to one of them.
    ///
    /// - Throws: ``ErrorCode/denied`` for a key that others may read, ``ErrorCode/invalid`` for files that do not
    ///   belong together.
    func adopt(_ source: String) throws {
        let (bundle, key) = ("\(source)/ca.pem", "\(source)/ca.key")
        for path in [bundle, key] where !fileExists(path) {
            throw CoveyError(
                .notFound, "\(path) does not exist",
                remedy: "copy ca.pem and ca.key from a member's state/etcd/pki there, as root, with mode 0600")
        }
        guard try FileFacts(key).mode & 0o077 == 0 else {
            throw CoveyError(.denied, "\(key) can be read by others", remedy: "chmod 600 \(key)")
        }
        let secret = try readText(key)
        let certificates = try CertificateAuthority((readText(bundle), secret), path: bundle).keyPair().certificate
        let known =
            fileExists("\(place)/ca.pem") && fileExists("\(place)/ca.key")
            ? (try readText("\(place)/ca.pem"), try readText("\(place)/ca.key")) : ("", "")
        guard known != (certificates, secret) else { return }
        // The bundle last: with it the authority is there. Until then the key may be another one's, which the next
        // start mends.
        try write("ca.key", secret, isOfMember: false)
        try write("ca.pem", certificates, isOfMember: true)
    }

    /// A digest that changes when the member must restart: it reads the CAs only at its start, and applies the CRL
    /// only to new connections.
    func trusted() throws -> String {
        SHA256.hash(data: Array(try (readText("\(place)/ca.pem") + revokedSerials()).utf8))
            .map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    /// The member's own certificate and its daemon's.
    func own() throws -> [IssuedCertificate] {
        try ["member", "client"].map { try PEM.issued(try readText("\(place)/\($0).pem")) }
    }

    /// Replaces the CRL, unless it lists these certificates already.
    func revoke(_ certificates: [IssuedCertificate]) throws {
        let serials = certificates.map { "\($0.serial)\n" }.joined()
        guard try serials != revokedSerials() || !fileExists("\(place)/revoked.crl") else { return }
        let ca = try CertificateAuthority(try read("ca"), path: "\(place)/ca.pem")
        try write("revoked.new", bytes: try ca.revocationList(certificates), isOfMember: true)
        // etcd reads it at every handshake, so it must never be root's.
        try check("rename", place) { Glibc.rename("\(place)/revoked.new", "\(place)/revoked.crl") }
        try syncFolder(place)
        try write("revoked.txt", serials, isOfMember: false)
    }

    private func revokedSerials() throws -> String {
        fileExists("\(place)/revoked.txt") ? try readText("\(place)/revoked.txt") : ""
    }

    /// Issues the certificates that are missing or past half of their lifetime. Returns whether there were any.
    func ensure(now: Date) throws -> Bool {
        if !fileExists("\(place)/ca.pem") {
            let created = try CertificateAuthority(name: "covey store", now: now).keyPair()
            try write("ca.key", created.key, isOfMember: false)
            try write("ca.pem", created.certificate, isOfMember: true)
        }
        let ca = try CertificateAuthority(try read("ca"), path: "\(place)/ca.pem")
        // etcd refuses every connection if the file is missing.
        if !fileExists("\(place)/revoked.crl") { try revoke([]) }
        let address = host.flatMap { IPAddress($0) }
        var issued = false
        for (name, isMember) in [("member", true), ("client", false)] {
            let exists = fileExists("\(place)/\(name).pem") && fileExists("\(place)/\(name).key")
            if exists, try ca.isValid(try read(name), address: address, until: now + life / 2) { continue }
            let pair = try ca.issue(
                name: "covey \(name)", address: address, isServer: isMember, now: now, lifetime: life)
            // After a crash between the two writes the files do not match, and are issued again.
            try write("\(name).key", pair.key, isOfMember: isMember)
            try write("\(name).pem", pair.certificate, isOfMember: isMember)
            issued = true
        }
        return issued
    }

    private func read(_ name: String) throws -> CertificateAuthority.KeyPair {
        (try readText("\(place)/\(name).pem"), try readText("\(place)/\(name).key"))
    }

    private func write(_ name: String, _ text: String, isOfMember: Bool) throws {
        try write(name, bytes: Array(text.utf8), isOfMember: isOfMember)
    }

    private func write(_ name: String, bytes: [UInt8], isOfMember: Bool) throws {
        try writeFileAtomically("\(place)/\(name)", bytes)
        if isOfMember { try folder.give("\(place)/\(name)") }
    }
}
