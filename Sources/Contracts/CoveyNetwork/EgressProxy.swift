package import CoveyModel

/// The process that checks names and sends secrets for the connections that the firewall diverts to it.
package protocol EgressProxy: Sendable {
    /// The VMs that it serves, which an earlier daemon may have given it.
    func machines() async -> Set<MachineID>

    /// Makes it serve exactly these VMs. It is started if necessary, and stopped when there are none (nil is returned).
    func apply(_ machines: [MachineID: ProxiedMachine], trust: ProxyTrust) async throws -> ProxyRouting?

    /// Returns when a proxy has exited that was still needed.
    func waitForFailure() async throws
}

/// Where connections and lookups are noted until they are written to their VM's log.
package protocol ConnectionSource: Sendable {
    /// Returns and forgets what was noted since the last call.
    func takeRecords() async -> [MachineID: [ConnectionRecord]]
}

/// The TCP ports of the proxy, on all addresses of the host.
package struct ProxyPorts: Hashable, Codable, Sendable {
    package let general: UInt16
    /// For destinations that only a rule with an ``HTTPScope`` allows.
    package let scoped: UInt16
    /// For VMs whose rules allow names, but not the ``ForwardProxy`` itself. Nil in an earlier release.
    package let forward: UInt16?
    /// For a ``ForwardProxy`` on the host, which the egress policy does not apply to. Nil in an earlier release.
    package let host: UInt16?

    package init(general: UInt16, scoped: UInt16, forward: UInt16? = nil, host: UInt16? = nil) {
        self.general = general
        self.scoped = scoped
        self.forward = forward
        self.host = host
    }
}

/// Where the firewall sends connections for the proxy.
package struct ProxyRouting: Hashable, Sendable {
    /// For new connections.
    package var ports: ProxyPorts
    /// Of the proxies of earlier releases, which still have connections.
    package var draining: [ProxyPorts] = []
    /// The port of the ``ForwardProxy``, if there is one.
    package var forwardPort: UInt16?

    package init(_ ports: ProxyPorts) { self.ports = ports }

    package var all: [ProxyPorts] { [ports] + draining }
}

/// The HTTP proxy that guests are told to use.
package struct ForwardProxy: Hashable, Codable, Sendable {
    /// A name in lower case, or an address.
    package let host: String
    package let port: UInt16

    /// From a URL such as `http://USER@HOST:PORT/`.
    package init?(url: String) {
        guard let authority = url.split(separator: "/").prefix(2).last?.split(separator: "@").last else { return nil }
        let colon = authority.hasSuffix("]") ? nil : authority.lastIndex(of: ":")
        guard let port = colon.map({ UInt16(authority[$0...].dropFirst()) }) ?? 80 else { return nil }
        host = authority[..<(colon ?? authority.endIndex)].filter { !"[]".contains($0) }.lowercased()
        self.port = port
    }
}

/// What the proxy knows of one VM.
package struct ProxiedMachine: Hashable, Codable, Sendable {
    /// The egress policy of each of its addresses.
    package var policies: [IPAddress: EgressPolicy] = [:]
    /// By name: its secrets with hosts, and those of its header rules.
    package var secrets: [String: DecryptedSecret] = [:]
    package var headers: [HeaderRule] = []
    /// Nil unless it ``needsCA``, and if the CA cannot be decrypted.
    package var authority: ProxyTrust.Authority?

    package init() {}

    /// The servers that get a secret or a header.
    package var hosts: [HostPattern] { secrets.values.flatMap(\.hosts) + headers.map(\.host) }

    /// Whether the proxy may end TLS connections, so that the guest has to trust its CA.
    package var needsCA: Bool {
        !hosts.isEmpty || policies.values.contains { $0.rules.contains { $0.http?.isTLS == true } }
    }
}

/// What the proxy uses for all VMs.
package struct ProxyTrust: Hashable, Codable, Sendable {
    /// The CA of the certificates that guests are shown, in PEM form.
    package struct Authority: Hashable, Codable, Sendable {
        package let certificate: String
        package let key: SecretValue

        package init(certificate: String, key: SecretValue) {
            self.certificate = certificate
            self.key = key
        }
    }

    /// The CAs that servers are verified with, beside the host's.
    package var roots: [String] = []
    package var httpProxy: ForwardProxy?
    /// Release 0.3.0 sent these two. Its proxy keeps the values until it has drained.
    private var authority: Authority?
    private var forwardProxy: HostPattern?

    package init() {}
}
