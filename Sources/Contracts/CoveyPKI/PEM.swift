package import CoveyModel
internal import Crypto
package import FoundationEssentials
internal import SwiftASN1
internal import X509

/// Keys and certificates in PEM form.
package enum PEM {
    /// A new P-256 private key.
    package static func newKey() -> String { P256.Signing.PrivateKey().pemRepresentation }

    /// The public half of a private key.
    package static func publicKey(of key: String) throws -> String {
        try P256.Signing.PrivateKey(pemRepresentation: key).publicKey.pemRepresentation
    }

    /// Errors: ``ErrorCode/invalid`` unless it is a P-256 public key.
    package static func check(publicKey: String) throws { _ = try parse(publicKey: publicKey) }

    static func parse(publicKey: String) throws -> P256.Signing.PublicKey {
        guard let key = try? P256.Signing.PublicKey(pemRepresentation: publicKey) else {
            throw CoveyError(.invalid, "the public key is not a P-256 key in PEM form")
        }
        return key
    }

    /// When a certificate expires.
    package static func expiry(of certificate: String) throws -> Date {
        try Certificate(pemEncoded: certificate).notValidAfter
    }

    /// What is needed to revoke a certificate.
    package static func issued(_ certificate: String) throws -> IssuedCertificate {
        let parsed = try Certificate(pemEncoded: certificate)
        return IssuedCertificate(
            serial: Array(parsed.serialNumber.bytes),
            expiresAt: Timestamp(milliseconds: Int64(parsed.notValidAfter.timeIntervalSince1970 * 1000)))
    }

    /// Whether a CA has signed a certificate.
    package static func isIssued(_ certificate: String, by ca: String) throws -> Bool {
        let leaf = try Certificate(pemEncoded: certificate)
        return try Certificate(pemEncoded: ca).publicKey.isValidSignature(leaf.signature, for: leaf)
    }

    /// Whether a private key belongs to a certificate.
    package static func isKey(_ key: String, of certificate: String) throws -> Bool {
        let publicKey = try P256.Signing.PrivateKey(pemRepresentation: key).publicKey
        return try Certificate(pemEncoded: certificate).publicKey == Certificate.PublicKey(publicKey)
    }

    /// Signs a text with a private key.
    package static func sign(_ text: String, with key: String) throws -> Data {
        try P256.Signing.PrivateKey(pemRepresentation: key).signature(for: Data(text.utf8)).rawRepresentation
    }

    /// Whether a signature of a text was made with the private half of a public key.
    package static func isSignature(_ signature: Data, of text: String, by publicKey: String) throws -> Bool {
        guard let parsed = try? P256.Signing.ECDSASignature(rawRepresentation: signature) else { return false }
        return try P256.Signing.PublicKey(pemRepresentation: publicKey).isValidSignature(parsed, for: Data(text.utf8))
    }
}
