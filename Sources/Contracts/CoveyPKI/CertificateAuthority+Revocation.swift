package import CoveyModel
internal import Crypto
internal import FoundationEssentials
internal import SwiftASN1
internal import X509

extension CertificateAuthority {
    /// A CRL (RFC 5280) in DER form. It is dated by the CA's certificate, and names no next update.
    package func revocationList(_ revoked: [IssuedCertificate]) throws -> [UInt8] {
        let date = Calendar(identifier: .gregorian).dateComponents(in: .gmt, from: certificate.notValidBefore)
        let time = try GeneralizedTime(
            year: date.year ?? 0, month: date.month ?? 0, day: date.day ?? 0, hours: 0, minutes: 0, seconds: 0,
            fractionalSeconds: 0)
        func addAlgorithm(_ coder: inout DER.Serializer) throws {
            let ecdsaWithSHA256: ASN1ObjectIdentifier = [1, 2, 840, 10045, 4, 3, 2]
            try coder.appendConstructedNode(identifier: .sequence) { try $0.serialize(ecdsaWithSHA256) }
        }
        var body = DER.Serializer()
        try body.appendConstructedNode(identifier: .sequence) { coder in
            let version2 = 1
            try coder.serialize(version2)
            try addAlgorithm(&coder)
            try coder.serialize(certificate.subject)
            try coder.serialize(time)
            guard !revoked.isEmpty else { return }
            try coder.appendConstructedNode(identifier: .sequence) { list in
                for entry in revoked {
                    try list.appendConstructedNode(identifier: .sequence) { coder in
                        // An INTEGER is signed.
                        let padding: [UInt8] = entry.serial.first ?? 0x80 >= 0x80 ? [0] : []
                        coder.appendPrimitiveNode(identifier: .integer) { $0 += padding + entry.serial }
                        try coder.serialize(time)
                    }
                }
            }
        }
        let signature = try key.signature(for: body.serializedBytes).derRepresentation
        var list = DER.Serializer()
        try list.appendConstructedNode(identifier: .sequence) { coder in
            coder.serializeRawBytes(body.serializedBytes)
            try addAlgorithm(&coder)
            try coder.serialize(ASN1BitString(bytes: ArraySlice(signature)))
        }
        return list.serializedBytes
    }
}
