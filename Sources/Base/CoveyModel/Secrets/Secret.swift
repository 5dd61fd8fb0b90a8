/// A tenant's credential. Its value is stored separately and encrypted, and no call returns it.
package struct Secret: Hashable, Codable, Sendable {
    package static let mostPerTenant = 1000
    package static let largestValue = 16 << 10
    package static let placeholderPrefix = "covey_secret_"

    package var metadata: Metadata<Secret>
    package var spec: SecretSpec
    package var status: SecretStatus

    package init(metadata: Metadata<Secret>, spec: SecretSpec, status: SecretStatus) {
        self.metadata = metadata
        self.spec = spec
        self.status = status
    }

    /// What a guest gets in place of a value. It depends on the name alone, so it stays valid in saved memory.
    package static func placeholder(for name: String) -> String {
        let hash = name.utf8.reduce(UInt64(0xcbf2_9ce4_8422_2325)) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
        return placeholderPrefix + String(hash | 1 << 63, radix: 16)
    }
}

/// Where a secret's value may go.
package struct SecretSpec: Hashable, Codable, Sendable {
    private static let mostHosts = 32

    /// The servers that get the value from the egress proxy. Without any, the guest gets it.
    package var hosts: [HostPattern]

    package init(hosts: [HostPattern]) { self.hosts = hosts }

    /// Errors: ``ErrorCode/invalid``, which never quotes the value.
    package func check(_ value: SecretValue) throws(CoveyError) {
        guard hosts.count <= Self.mostHosts else {
            throw CoveyError(.invalid, "a secret has at most \(Self.mostHosts) hosts", remedy: "use *.DOMAIN")
        }
        guard (1...Secret.largestValue).contains(value.text.utf8.count), !value.text.utf8.contains(0) else {
            throw CoveyError(
                .invalid, "the secret's value is empty, binary or larger than 16 KiB",
                remedy: "pass text, and encode binary data with base64")
        }
        guard hosts.isEmpty || HeaderRule.isValue(value.text) else {
            throw CoveyError(
                .invalid,
                "a secret with hosts is sent in an HTTP header, so it cannot have line breaks or control characters",
                remedy: "pass one line, or omit --for")
        }
    }
}

/// When a secret was last set. Its generation counts the values that it has had.
package struct SecretStatus: Hashable, Codable, Sendable {
    package var updatedAt: Timestamp

    package init(updatedAt: Timestamp) { self.updatedAt = updatedAt }
}

/// A secret's value, which a log does not print.
package struct SecretValue: Hashable, Codable, Sendable, CustomStringConvertible {
    package let text: String

    package init(_ text: String) { self.text = text }

    package var description: String { "(secret)" }
}

/// A secret with its value.
package struct DecryptedSecret: Hashable, Codable, Sendable {
    package let hosts: [HostPattern]
    package let value: SecretValue

    package init(hosts: [HostPattern], value: SecretValue) {
        self.hosts = hosts
        self.value = value
    }
}

/// The result of replacing the key that secrets are encrypted with.
package struct KeyRotation: Hashable, Codable, Sendable {
    /// The new key's id.
    package let key: String
    /// The secrets, as `TENANT/NAME`, that could not be decrypted and were left as they are.
    package let unreadable: [String]

    package init(key: String, unreadable: [String]) {
        self.key = key
        self.unreadable = unreadable
    }
}
