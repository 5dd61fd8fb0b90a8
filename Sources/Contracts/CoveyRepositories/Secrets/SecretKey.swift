internal import CoveyModel
internal import Crypto
internal import FoundationEssentials

/// Keeps the keys of secrets, outside the store.
package protocol SecretKeyRing: Sendable {
    /// Errors: ``ErrorCode/corrupt`` if it cannot be had.
    func key(_ id: String) async throws -> SecretKey
    /// Returns when the key is as durable as a write to the store.
    func add(_ key: SecretKey) async throws
}

/// A key for ChaCha20-Poly1305.
package struct SecretKey: Sendable, CustomStringConvertible {
    package let bytes: [UInt8]

    /// Nil unless there are 32 bytes.
    package init?(bytes: [UInt8]) {
        guard bytes.count == 32 else { return nil }
        self.bytes = bytes
    }

    init() { bytes = SymmetricKey(size: .bits256).withUnsafeBytes { Array($0) } }

    /// The start of its SHA-256, in hexadecimal.
    package var id: String { Array(SHA256.hash(data: bytes).prefix(8)).hexadecimal }

    package var description: String { id }
}

/// A stored ciphertext. Its context is authenticated, so that it opens for no other record.
struct SealedValue: Codable, Sendable {
    static let format = RecordFormat<SealedValue>("sealed")

    let key: String
    private let box: Data

    init(_ value: SecretValue, context: String, key: SecretKey) throws {
        self.key = key.id
        box = try ChaChaPoly.seal(
            Data(value.text.utf8), using: SymmetricKey(data: key.bytes), authenticating: Data(context.utf8)
        ).combined
    }

    /// Errors: ``ErrorCode/corrupt``.
    func open(context: String, keys: any SecretKeyRing) async throws -> SecretValue {
        let key = SymmetricKey(data: try await keys.key(key).bytes)
        do {
            let plain = try ChaChaPoly.open(
                ChaChaPoly.SealedBox(combined: box), using: key, authenticating: Data(context.utf8))
            return SecretValue(String(decoding: plain, as: UTF8.self))
        } catch {
            throw CoveyError(
                .corrupt, "a secret's record has been altered", remedy: "give it its value again with covey secret set")
        }
    }
}
