/// How a guest resolves names. Property names are stored and printed keys.
package struct ResolverOptions: Hashable, Codable, Sendable {
    /// The DNS servers for names that are not those of VMs; empty leaves them to the network's server.
    @EmptyWhenAbsent package var servers: [IPAddress] = []
    /// Search domains, in place of `vm`.
    @EmptyWhenAbsent package var searchDomains: [String] = []
    /// Options of resolv.conf(5).
    @EmptyWhenAbsent package var options: [String] = []
    /// Whether the guest also answers on 127.0.0.11, which configurations written for Docker name.
    @FalseWhenAbsent package var onLoopback = false

    /// The defaults.
    package init() {}
}
