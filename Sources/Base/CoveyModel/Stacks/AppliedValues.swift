/// What a stack's file had when it was last applied. It tells the file's values from those that were set by hand.
package struct AppliedValues: Hashable, Codable, Sendable {
    /// The entries of each key. One that could be confidential is a digest.
    package typealias Keys = [String: [String]]

    private static let limit = ByteCount.kibibytes(512)

    /// By `KIND/NAME`, such as `machines/web`.
    package var resources: [String: Keys] = [:]

    package init() {}

    /// The kind in a key of ``resources``.
    package static func kind(of resource: String) -> String { String(resource.prefix { $0 != "/" }) }

    /// Errors: ``ErrorCode/invalid`` if it is too large to be stored.
    package func check() throws(CoveyError) {
        let texts = resources.flatMap { name, keys in [name] + keys.keys + keys.values.joined() }
        guard texts.reduce(0, { $0 + Int64($1.utf8.count) + 4 }) > Self.limit.bytes else { return }
        throw CoveyError(.invalid, "the keys of the stack take more than \(Self.limit)", remedy: "split the stack")
    }

    /// The same for a restored or forked stack. The members of a copy publish their ports on free ones.
    package func renamed(_ names: StackNames, keepsClusterPorts: Bool = false) -> AppliedValues {
        var renamed = AppliedValues()
        for (resource, old) in resources {
            let kind = Self.kind(of: resource)
            let name = String(resource.dropFirst(kind.count + 1))
            var keys = old
            keys["volumes"] = old["volumes"]?.map { mount in
                let volume = String(mount.prefix { $0 != ":" })
                return names.volume(volume) + mount.dropFirst(volume.count)
            }
            if names.isCopy {
                keys["networks"] = old["networks"]?.map { Self.networks($0, ofCopyOf: name, names) }
                let ofCluster: [String] = old["clusterPorts"] ?? []
                let ofHost: [String] = (old["ports"] ?? []) + (keepsClusterPorts ? [] : ofCluster)
                keys["ports"] = Self.free(ofHost, keepsAddress: false)
                keys["clusterPorts"] = keepsClusterPorts ? Self.free(ofCluster, keepsAddress: true) : nil
            }
            let newName =
                switch kind {
                case "images": name
                case "volumes": names.volume(name)
                case _: names.name(name)
                }
            renamed.resources["\(kind)/\(newName)"] = keys
        }
        return renamed
    }

    /// A copy is on the copies of the networks, with other addresses, and its original's name is an alias there.
    private static func networks(_ entry: String, ofCopyOf original: String, _ names: StackNames) -> String {
        let lines: [String] = entry.split(separator: "\n").compactMap { (line: Substring) -> String? in
            guard let old = NetworkAttachment(String(line)) else { return nil }
            var attachment = NetworkAttachment(network: names.name(old.network))
            attachment.aliases = old.aliases.contains(original) ? old.aliases : old.aliases + [original]
            return attachment.text
        }
        return lines.joined(separator: "\n")
    }

    /// The same ports with any number on the host; nil if there are none.
    private static func free(_ entries: [String], keepsAddress: Bool) -> [String]? {
        let ports: [String] = entries.compactMap { (entry: String) -> String? in
            guard var port = PublishedPort(entry) else { return nil }
            port.hostPort = 0
            let plain = PublishedPort(hostPort: 0, guestPort: port.guestPort, transport: port.transport)
            return keepsAddress ? port.description : plain.description
        }
        return ports.isEmpty ? nil : Set(ports).sorted()
    }
}

/// Tells a file of a VM from one with other contents or another mode.
package struct FileStamp: Hashable, Sendable {
    package let mode: UInt32
    package let sha256: [UInt8]

    package init(mode: UInt32, sha256: [UInt8]) {
        self.mode = mode
        self.sha256 = sha256
    }
}

/// What a plan needs to know beside the resources.
package struct AppliedStack: Sendable {
    package var values = AppliedValues()
    /// By `KIND/NAME`, and then by the path in the guest.
    package var files: [String: [String: FileStamp]] = [:]
    /// What a new VM gets, by stack key.
    package var defaults: [String: String] = [:]
    package var isCluster = false

    package init() {}
}
