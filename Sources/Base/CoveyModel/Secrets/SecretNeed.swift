/// A secret that a VM needs, without its value.
package struct SecretNeed: Hashable, Codable, Sendable {
    package var name: String
    /// The hosts that it was for; empty if the guest got it, or if that is not known.
    package var hosts: [HostPattern]

    package init(name: String, hosts: [HostPattern] = []) {
        self.name = name
        self.hosts = hosts
    }
}
