/// TLS servers: `HOST[:PORT]` or `*.DOMAIN[:PORT]`. The default port is 443.
package struct HostPattern: Hashable, Sendable, TextCoded {
    private let rule: EgressRule
    package let port: UInt16

    package init?(_ text: String) {
        guard let rule = EgressRule(text), rule.isByName, rule.transport == nil, rule.ports?.count ?? 1 == 1 else {
            return nil
        }
        self.rule = EgressRule(target: rule.target)
        port = rule.ports?.lowerBound ?? 443
    }

    /// Errors: ``ErrorCode/invalid``.
    package init(checking text: String) throws(CoveyError) {
        guard let pattern = HostPattern(text) else {
            throw CoveyError(
                .invalid, "\"\(text.prefix(64))\" is not a host name",
                remedy: "write HOST[:PORT] or *.DOMAIN[:PORT], such as api.example.com")
        }
        self = pattern
    }

    /// Without the port.
    package var name: String { rule.description }

    package var description: String { port == 443 ? name : "\(name):\(port)" }

    /// - Parameter name: In lower case, without a final dot.
    package func covers(_ name: String, port: UInt16) -> Bool { port == self.port && rule.covers(name) }
}
