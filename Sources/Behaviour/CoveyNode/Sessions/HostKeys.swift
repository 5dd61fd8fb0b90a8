internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// A machine's host key as it is stored.
struct HostKey: Sendable {
    /// As `known_hosts` holds it.
    var publicLine: String
    /// The private key file. A secret.
    var privateText: String
    /// Whether this call made it.
    var isNew = false
}

/// The SSH host key files of a node's VMs.
struct HostKeys: Sendable {
    let node: NodeContext
    let generate: @Sendable () -> SSHKeyPair

    /// A VM's key, generated on first use. Clients pin the public key in the status, not a file that may change later.
    func key(of id: MachineID) async throws -> HostKey {
        let path = node.layout.hostKey(id)
        return try await node.pool.run {
            var content: String?
            if !fileExists(path) {
                let pair = generate()
                let text = "\(pair.publicLine)\n\(pair.privateText)"
                try makeFolder(parentFolder(path))
                let temporary = "\(path).\(UInt32.random(in: .min ... .max)).new"
                try writeFileAtomically(temporary, Array(text.utf8), mode: 0o600, .whole)
                defer { _ = unlink(temporary) }
                // Of two at once the first one's counts.
                if Glibc.link(temporary, path) != 0 && errno != EEXIST {
                    throw SystemError("link", "the host key of vm \(id)")
                }
                content = text
            }
            let text = try readText(path)
            let parts = text.split(separator: "\n", maxSplits: 1)
            guard parts.count == 2, parts[1].hasPrefix("-----BEGIN") else {
                throw CoveyError(
                    .corrupt, "the host key of vm \(id) cannot be read",
                    remedy: "remove \(path); the next login generates a new key")
            }
            return HostKey(
                publicLine: String(parts[0]), privateText: String(parts[1]), isNew: text == content)
        }
    }
}
