package import CoveyModel
internal import CoveySystem
internal import FoundationEssentials
internal import SwiftASN1
internal import X509

/// How long a certificate is good for.
package struct CertificateAge: Hashable, Sendable {
    /// Whose it is, as it says.
    package var subject: String
    /// From when.
    package var begins: Timestamp
    /// Until when.
    package var ends: Timestamp

    /// Makes an age.
    package init(subject: String, begins: Timestamp, ends: Timestamp) {
        self.subject = subject
        self.begins = begins
        self.ends = ends
    }

    /// A certificate that ends sooner is worth a warning.
    private static let notice = Duration.seconds(14 * 24 * 3600)

    /// What is to be said of it.
    ///
    /// - Parameters:
    ///   - check: The requirement.
    ///   - path: The file.
    ///   - now: The time.
    package func finding(_ check: String, _ path: String, at now: Timestamp) -> Finding {
        if ends < now {
            return Finding(
                check, .failure, "\(subject) in \(path) expired on \(ends)", remedy: "replace it with a new certificate"
            )
        }
        if begins > now {
            return Finding(
                check, .failure, "\(subject) in \(path) is not valid before \(begins)",
                remedy: "check this host's clock")
        }
        if ends < now.advanced(by: Self.notice) {
            return Finding(
                check, .warning, "\(subject) in \(path) expires on \(ends)", remedy: "replace it with a new certificate"
            )
        }
        return Finding(check, .pass, "\(path) is valid until \(ends)")
    }

    /// The certificates of a PEM file, in their order; keys in it are passed over. Errors: ``ErrorCode/invalid`` for a
    /// file without one, and what the file system says.
    package static func read(_ path: String) throws -> [CertificateAge] {
        let text = String(decoding: try readFile(path, limit: 4 << 20), as: UTF8.self)
        let certificates: [Certificate]
        do {
            certificates = try PEMDocument.parseMultiple(pemString: text).filter { $0.discriminator == "CERTIFICATE" }
                .map { try Certificate(pemDocument: $0) }
        } catch {
            throw CoveyError(
                .invalid, "\(path) contains a certificate that cannot be read",
                remedy: "replace it with a valid certificate")
        }
        let ages = certificates.map { certificate in
            CertificateAge(
                subject: "\(certificate.subject)", begins: Timestamp(certificate.notValidBefore),
                ends: Timestamp(certificate.notValidAfter))
        }
        guard !ages.isEmpty else {
            throw CoveyError(.invalid, "\(path) contains no PEM certificate", remedy: "specify another file")
        }
        return ages
    }
}

extension Timestamp {
    fileprivate init(_ date: Date) { self.init(milliseconds: Int64((date.timeIntervalSince1970 * 1000).rounded())) }
}
