internal import CoveyModel
internal import Crypto

extension ContentDigest {
    /// The SHA-256 digest of a document.
    static func of(_ bytes: [UInt8]) throws(CoveyError) -> ContentDigest {
        guard let digest = ContentDigest(hex: hexadecimal(SHA256.hash(data: bytes))) else {
            throw CoveyError(.internalError, "invalid digest")
        }
        return digest
    }
}
