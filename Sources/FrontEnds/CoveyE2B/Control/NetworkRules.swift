internal import CoveyHTTP
internal import CoveyModel

/// E2B's lists of allowed and denied destinations, as an egress policy.
enum NetworkRules {
    private static let everything = "0.0.0.0/0"

    /// Nil if nothing is denied: what is allowed then changes nothing.
    static func policy(_ network: Fields, allowsInternet: Bool) throws -> EgressPolicy? {
        let (allowed, denied) = (try network.texts("allowOut"), try network.texts("denyOut"))
        let rules = try allowed.map { text in
            guard let rule = EgressRule(text) else {
                throw CoveyError(.invalid, "\"\(text)\" in allowOut is not an address, a CIDR block or a domain")
            }
            return rule
        }
        if !allowsInternet || denied.contains(everything) {
            return allowed.contains(everything) ? .open : rules.isEmpty ? .closed : .only(rules)
        }
        guard denied.isEmpty else {
            throw CoveyError.refusing(
                "denyOut without \(everything)", "deny \(everything), and list what is needed in allowOut")
        }
        return nil
    }

    static func json(_ policy: EgressPolicy?) -> JSONValue {
        switch policy {
        case nil, .open: [:]
        case .closed: .fields(["denyOut": [everything]])
        case .only(let rules): .fields(["denyOut": [everything], "allowOut": rules.map { "\($0)" }])
        }
    }
}
