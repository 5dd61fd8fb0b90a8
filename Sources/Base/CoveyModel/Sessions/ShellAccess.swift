/// Who may log in through one connection of ssh.
package struct ShellAccess: Hashable, Sendable {
    /// Keys that one connection may bring at most.
    package static let mostKeys = 64
    /// Keys of its own that a machine takes at most.
    package static let mostMachineKeys = 32
    /// The bytes of a key's line at most.
    package static let longestKey = 16 << 10

    /// The user to be; its name or its number.
    package var user: String
    /// Public keys, a line each, as `authorized_keys` holds them but without options.
    package var keys: [String]

    /// Makes an access.
    package init(user: String, keys: [String]) {
        self.user = user
        self.keys = keys
    }

    /// Errors: ``ErrorCode/invalid`` for what is no user's name or no public key.
    package func check() throws(CoveyError) {
        guard !user.isEmpty, user.utf8.count <= 64, user.utf8.first != UInt8(ascii: "-"),
            user.utf8.allSatisfy({ $0 > 32 && $0 != 127 && !":/\"\\,".utf8.contains($0) })
        else { throw CoveyError(.invalid, "\"\(user)\" is not a valid user name") }
        guard !keys.isEmpty, keys.count <= ShellAccess.mostKeys else {
            throw CoveyError(.invalid, "a connection must provide 1 to \(ShellAccess.mostKeys) public keys")
        }
        for key in keys { try ShellAccess.check(key: key) }
    }

    /// Errors: ``ErrorCode/invalid`` for what is no public key, and for so many that no connection could bring its own.
    package static func check(machineKeys keys: [String]) throws(CoveyError) {
        guard keys.count <= mostMachineKeys else {
            throw CoveyError(.invalid, "a VM can have at most \(mostMachineKeys) SSH public keys")
        }
        for key in keys { try check(key: key) }
    }

    private static func check(key: String) throws(CoveyError) {
        let words = key.split(separator: " ")
        guard key.utf8.count <= ShellAccess.longestKey, key.unicodeScalars.allSatisfy({ $0.value >= 32 }),
            words.count >= 2, ShellAccess.kinds.contains(where: { words[0].hasPrefix($0) }),
            words[1].utf8.allSatisfy({
                (48...57).contains($0) || (65...90).contains($0) || (97...122).contains($0)
                    || "+/=".utf8.contains($0)
            })
        else {
            throw CoveyError(
                .invalid, "\"\(key.prefix(24))…\" is not a valid SSH public key",
                remedy: "use a line such as ssh-ed25519 AAAA…")
        }
    }

    /// Adds keys that a machine takes from everybody, which may be among those that are there.
    package mutating func add(machineKeys more: [String]) {
        for key in more where !keys.contains(key) { keys.append(key) }
    }

    private static let kinds = ["ssh-", "ecdsa-", "sk-"]
}
