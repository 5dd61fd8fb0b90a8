/// What a copy gets of its original, whether it is forked or restored.
package protocol CopyOptions: Sendable {
    var keeps: Set<StackForkOptions.Grant> { get }
    /// The policy of the copy's networks, in place of `closed`.
    var egress: EgressPolicy? { get }
    /// The host directories that it gets, by those of the original.
    var directories: [String: String] { get }
}

extension CopyOptions {
    /// Errors: ``ErrorCode/invalid``.
    func checkCopy() throws(CoveyError) {
        try egress?.check()
        guard egress == nil || !keeps.contains(.egress) else {
            throw CoveyError(.invalid, "--egress and --keep egress contradict each other", remedy: "omit one of them")
        }
        for path in Array(directories.keys) + directories.values {
            let parts: [Substring] = path.split(separator: "/")
            guard path.hasPrefix("/"), !parts.isEmpty, !parts.contains(".."), !parts.contains(".") else {
                throw CoveyError(
                    .invalid, "the directory \"\(path)\" is not an absolute path", remedy: "write --dir /OLD=/NEW")
            }
        }
    }

    /// Where the copy has a path of the host; nil if it has the same.
    package func replacement(for path: String) -> String? {
        let parts: [Substring] = path.split(separator: "/")
        let matches: [(old: [Substring], new: [Substring])] = directories.map {
            (old: $0.key.split(separator: "/"), new: $0.value.split(separator: "/"))
        }
        .filter { parts.starts(with: $0.old) }
        guard let match = matches.max(by: { $0.old.count < $1.old.count }) else { return nil }
        return "/" + (match.new + parts.dropFirst(match.old.count)).joined(separator: "/")
    }

    /// The policy of the copy of a network.
    package func egress(copying old: EgressPolicy) -> EgressPolicy {
        egress ?? (keeps.contains(.egress) ? old : .closed)
    }

    /// Says that the copy reaches nothing; nil if it does.
    package var noteOnEgress: String? {
        egress == nil && !keeps.contains(.egress)
            ? "the copy has no outbound traffic; --egress or --keep egress grants it" : nil
    }
}

/// Keeps what discovers containers by their labels, such as a proxy, from taking a copy for its original.
package enum DiscoveryLabel {
    /// On what the Docker API has created.
    package static let container: String = "covey.docker"
    /// On a container of which the Docker API shows only Compose's and Covey's labels.
    package static let hidden: String = "covey.docker.copy"
}

extension [String: String] {
    /// The labels of a container's copy. Those of any other VM stay.
    package var hiddenFromDiscovery: [String: String] {
        guard self[DiscoveryLabel.container] != nil else { return self }
        var own: [String: String] = filter { $0.key.hasPrefix("covey.") || $0.key.hasPrefix("com.docker.compose.") }
        own[DiscoveryLabel.hidden] = ""
        return own
    }
}

extension RuntimeOptions {
    /// Removes the secrets with hosts, and says so; nil if it has none.
    mutating func drop(secrets proxied: Set<String>, of spec: MachineSpec) -> String? {
        let dropped: [String] = spec.secretNames.filter(proxied.contains)
        guard !dropped.isEmpty else { return nil }
        secrets.removeAll { proxied.contains($0.secret) }
        headers.removeAll { !proxied.isDisjoint(with: $0.secrets) }
        return "it lacks the secrets with hosts (\(dropped.joined(separator: ", "))); --keep secrets grants them"
    }
}

extension MachineSpec {
    /// What a copy publishes in place of its ports: free ones on the loopback address.
    func loopbackPorts(withClusterPorts: Bool) -> [PublishedPort] {
        var ports: [PublishedPort] = []
        for port in declaredPorts + (withClusterPorts ? clusterPorts : []) {
            let own: PublishedPort = PublishedPort(hostPort: 0, guestPort: port.guestPort, transport: port.transport)
            if !ports.contains(own) { ports.append(own) }
        }
        return ports
    }
}
