package import CoveyModel
internal import Crypto
package import FoundationEssentials
internal import SwiftASN1
internal import X509

/// A P-256 CA that issues TLS certificates. It does no I/O.
package struct CertificateAuthority: Sendable {
    /// Certificates and a private key, in PEM form.
    package typealias KeyPair = (certificate: String, key: String)

    private static let day: TimeInterval = 24 * 3600
    let certificate: Certificate
    let key: P256.Signing.PrivateKey
    /// Every trusted CA certificate; there are several during a rotation.
    private let bundle: [Certificate]

    /// Creates a CA that is valid for ten years.
    package init(name: String, now: Date) throws {
        let key = P256.Signing.PrivateKey()
        self.key = key
        certificate = try Self.selfSigned(
            try DistinguishedName { CommonName(name) }, key, valid: now - Self.day...now + 3650 * Self.day)
        bundle = [certificate]
    }

    private static func selfSigned(
        _ subject: DistinguishedName, _ key: P256.Signing.PrivateKey, valid: ClosedRange<Date>
    ) throws -> Certificate {
        let identifier = SubjectKeyIdentifier(hash: .init(key.publicKey))
        return try Certificate(
            version: .v3, serialNumber: .init(), publicKey: .init(key.publicKey),
            notValidBefore: valid.lowerBound, notValidAfter: valid.upperBound,
            issuer: subject, subject: subject, signatureAlgorithm: .ecdsaWithSHA256,
            extensions: try Certificate.Extensions {
                Critical(BasicConstraints.isCertificateAuthority(maxPathLength: 0))
                Critical(KeyUsage(keyCertSign: true, cRLSign: true))
                identifier
                AuthorityKeyIdentifier(keyIdentifier: identifier.keyIdentifier)
            }, issuerPrivateKey: .init(key))
    }

    /// Its certificate with the key identifiers of RFC 5280, in PEM form; nil if it has them. The name, the key and the
    /// dates are the same, so either certificate verifies what this CA signs.
    package func reissued() throws -> String? {
        guard try certificate.extensions.subjectKeyIdentifier == nil else { return nil }
        let valid = certificate.notValidBefore...certificate.notValidAfter
        return try Self.pem([Self.selfSigned(certificate.subject, key, valid: valid)])
    }

    /// Loads a CA from a bundle and the key of one of its certificates. Errors: ``ErrorCode/invalid``, naming `path`.
    package init(_ pair: KeyPair, path: String) throws {
        do {
            key = try P256.Signing.PrivateKey(pemRepresentation: pair.key)
            bundle = try PEMDocument.parseMultiple(pemString: pair.certificate).map { try Certificate(pemDocument: $0) }
        } catch {
            throw CoveyError(
                .invalid, "the CA in \(path) cannot be read: \(error)",
                remedy: "provide ca.pem and ca.key in PEM format, with a P-256 key")
        }
        let publicKey = Certificate.PublicKey(key.publicKey)
        guard let own = bundle.first(where: { $0.publicKey == publicKey }) else {
            throw CoveyError(
                .invalid, "no certificate in \(path) matches the CA key",
                remedy: "copy ca.pem and ca.key from the same member")
        }
        certificate = own
    }

    /// The bundle and the key.
    package func keyPair() throws -> KeyPair { (try Self.pem(bundle), key.pemRepresentation) }

    /// Issues a client certificate for loopback and `address`; with `isServer` it is a server certificate too.
    package func issue(name: String, address: IPAddress?, isServer: Bool, now: Date, lifetime: TimeInterval) throws
        -> KeyPair
    {
        let leafKey = P256.Signing.PrivateKey()
        let leaf = try sign(
            leafKey.publicKey, name: name, names: Self.names(address), isServer: isServer, now: now, lifetime: lifetime)
        return (leaf, leafKey.pemRepresentation)
    }

    /// Signs a node's public key, given in PEM form, for use as server and client. Errors: ``ErrorCode/invalid``.
    package func issue(publicKey: String, dnsName: String, now: Date, lifetime: TimeInterval) throws -> String {
        try sign(
            try PEM.parse(publicKey: publicKey), name: "covey node", names: [.dnsName(dnsName)], isServer: true,
            now: now, lifetime: lifetime)
    }

    /// Issues a server certificate for DNS names and addresses.
    package func issue(serverNames: [String], subject: String = "covey API", now: Date, lifetime: TimeInterval) throws
        -> KeyPair
    {
        let leafKey = P256.Signing.PrivateKey()
        let names = serverNames.map { name -> GeneralName in
            switch IPAddress(name) {
            case .v4(let four): .ipAddress(ASN1OctetString(contentBytes: four.bytes[...]))
            case .v6(let six): .ipAddress(ASN1OctetString(contentBytes: six.bytes[...]))
            case nil: .dnsName(name)
            }
        }
        let leaf = try sign(
            leafKey.publicKey, name: subject, names: names, isServer: true, now: now, lifetime: lifetime)
        return (leaf, leafKey.pemRepresentation)
    }

    private func sign(
        _ publicKey: P256.Signing.PublicKey, name: String, names: [GeneralName], isServer: Bool, now: Date,
        lifetime: TimeInterval
    ) throws -> String {
        let issuer =
            try certificate.extensions.subjectKeyIdentifier ?? SubjectKeyIdentifier(hash: certificate.publicKey)
        let leaf = try Certificate(
            version: .v3, serialNumber: .init(), publicKey: .init(publicKey),
            notValidBefore: now - Self.day, notValidAfter: now + lifetime,
            issuer: certificate.subject, subject: try DistinguishedName { CommonName(name) },
            signatureAlgorithm: .ecdsaWithSHA256,
            extensions: try Certificate.Extensions {
                Critical(BasicConstraints.notCertificateAuthority)
                Critical(KeyUsage(digitalSignature: true))
                try ExtendedKeyUsage(isServer ? [.serverAuth, .clientAuth] : [.clientAuth])
                SubjectAlternativeNames(names)
                SubjectKeyIdentifier(hash: .init(publicKey))
                AuthorityKeyIdentifier(keyIdentifier: issuer.keyIdentifier)
            }, issuerPrivateKey: .init(key))
        return try Self.pem([leaf])
    }

    /// Whether this CA issued the pair for `address`, and it has not expired by `date`.
    package func isValid(_ pair: KeyPair, address: IPAddress?, until date: Date) throws -> Bool {
        let leaf = try Certificate(pemEncoded: pair.certificate)
        let leafKey = try P256.Signing.PrivateKey(pemRepresentation: pair.key)
        let names = try leaf.extensions.subjectAlternativeNames.map { Array($0) }
        return leaf.notValidAfter >= date && names == Self.names(address)
            && leaf.publicKey == Certificate.PublicKey(leafKey.publicKey)
            && certificate.publicKey.isValidSignature(leaf.signature, for: leaf)
    }

    /// Each certificate ends with a newline, so that files can be concatenated.
    private static func pem(_ certificates: [Certificate]) throws -> String {
        try certificates.map { try $0.serializeAsPEM().pemString + "\n" }.joined()
    }

    private static func names(_ address: IPAddress?) -> [GeneralName] {
        var addresses: [[UInt8]] = [[127, 0, 0, 1]]
        switch address {
        case .v4(let four): if four.bytes != addresses[0] { addresses.append(four.bytes) }
        case .v6(let six): addresses.append(six.bytes)
        case nil: break
        }
        return [.dnsName("localhost")] + addresses.map { .ipAddress(ASN1OctetString(contentBytes: $0[...])) }
    }
}
