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

    /// When a certificate expires.
    package static func expiry(of certificate: String) throws -> Date {
        try Certificate(pemEncoded: certificate).notValidAfter
    }
}
