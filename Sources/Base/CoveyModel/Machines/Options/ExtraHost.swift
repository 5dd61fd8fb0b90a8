/// An entry of a guest's `/etc/hosts`.
package struct ExtraHost: Hashable, Sendable {
    private static let gateway = "host-gateway"

    package let name: String
    /// Nil is the gateway of the VM's first network.
    package let address: IPAddress?
}

extension ExtraHost: TextCoded {
    /// Reads `NAME=ADDRESS` or `NAME:ADDRESS`.
    package init?(_ text: String) {
        let parts = text.split(maxSplits: 1) { $0 == "=" || $0 == ":" }
        guard parts.count == 2, DomainName.isValid(parts[0]) else { return nil }
        name = String(parts[0])
        address = IPAddress(parts[1].filter { $0 != "[" && $0 != "]" })
        guard address != nil || parts[1] == Self.gateway else { return nil }
    }

    package var description: String { "\(name)=\(address?.description ?? Self.gateway)" }
}
