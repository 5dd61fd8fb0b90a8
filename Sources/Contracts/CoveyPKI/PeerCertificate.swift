package import CoveyModel
internal import Crypto
internal import FoundationEssentials
internal import SwiftASN1
package import X509

/// A certificate that the other side of a connection presents, or that is registered for one.
package struct PeerCertificate: Sendable {
    private let certificate: Certificate

    /// Wraps a certificate.
    package init(_ certificate: Certificate) { self.certificate = certificate }

    /// Reads the DER form.
    package init(der: [UInt8]) throws { certificate = try Certificate(derEncoded: der) }

    /// Reads the first certificate of a PEM text. Errors: ``ErrorCode/invalid``.
    package init(pem: String) throws {
        guard let first = Self.all(pem: pem).first else {
            throw CoveyError(
                .invalid, "that is not an X.509 certificate in PEM form",
                remedy: "give the file that has BEGIN CERTIFICATE, not the key")
        }
        self = first
    }

    /// The certificates of a PEM text.
    package static func all(pem: String) -> [PeerCertificate] {
        ((try? PEMDocument.parseMultiple(pemString: pem)) ?? []).compactMap { try? Certificate(pemDocument: $0) }
            .map { PeerCertificate($0) }
    }

    /// The certificate alone, in PEM form.
    package var pem: String { get throws { try certificate.serializeAsPEM().pemString + "\n" } }

    /// The SHA-256 of the DER form, in hexadecimal.
    package var hash: String {
        get throws {
            var coder = DER.Serializer()
            try coder.serialize(certificate)
            return SHA256.hash(data: coder.serializedBytes).hexadecimal
        }
    }

    /// When it expires.
    package var expiresAt: Timestamp {
        Timestamp(milliseconds: Int64(certificate.notValidAfter.timeIntervalSince1970 * 1000))
    }

    /// Its first alternative name, if that is a DNS name.
    package var dnsName: String? {
        guard case .dnsName(let name)? = (try? certificate.extensions.subjectAlternativeNames)?.first else {
            return nil
        }
        return name
    }

    /// Whether a DNS name among its alternative names matches a name in lower case. A wildcard is one whole label.
    package func isIssued(for name: String) -> Bool {
        let accepted = [name, "*" + name.drop { $0 != "." }]
        // Names that cannot be parsed match nothing.
        return (try? certificate.extensions.subjectAlternativeNames)?.contains {
            if case .dnsName(let own) = $0 { accepted.contains(own.lowercased()) } else { false }
        } ?? false
    }

    /// Whether one of these CAs has signed it, and both are valid now.
    package func isValid(under authorities: [PeerCertificate]) -> Bool {
        isCurrent
            && authorities.contains {
                $0.isCurrent && $0.certificate.publicKey.isValidSignature(certificate.signature, for: certificate)
            }
    }

    private var isCurrent: Bool { certificate.notValidBefore <= Date() && Date() <= certificate.notValidAfter }
}
