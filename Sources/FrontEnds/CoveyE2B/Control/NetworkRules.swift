internal import CoveyHTTP
internal import CoveyModel

/// E2B's lists of allowed and denied destinations, as an egress policy, and its rules as header rules.
enum NetworkRules {
    static let secretPrefix = "${e2b.secrets."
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
        if denied.isEmpty { return nil }
        return .except(
            try blocks(
                denied, "denyOut", remedy: "deny \(everything), and list the domains that are needed in allowOut"),
            allowed: try blocks(allowed, "allowOut", remedy: "add \(everything) to denyOut, or leave it out"))
    }

    private static func blocks(_ texts: [String], _ field: String, remedy: String) throws -> [AddressBlock] {
        try texts.map { text in
            guard let block = AddressBlock(text) else {
                throw CoveyError(.invalid, "\"\(text)\" in \(field) is not an address or a CIDR block", remedy: remedy)
            }
            return block
        }
    }

    static func headers(_ network: Fields) throws -> [HeaderRule] {
        let hosts = try network.object("rules")
        var headers: [HeaderRule] = []
        for host in hosts.members.keys.sorted() {
            for rule in try hosts.objects(host) {
                try rule.allow("transform")
                let transform = try rule.object("transform")
                try transform.allow("headers")
                for (name, text) in try transform.pairs("headers").sorted(by: <) {
                    var header = HeaderRule(
                        host: try HostPattern(checking: host), name: name,
                        value: text.replacing(secretPrefix, with: HeaderRule.referencePrefix))
                    guard !header.value.contains("${e2b.") else {
                        throw CoveyError.refusing("an identity token in a rule", "use a secret")
                    }
                    header.value =
                        header.expanded { "\(HeaderRule.referencePrefix)\($0.lowercased())}" } ?? header.value
                    headers.append(header)
                }
            }
        }
        return headers
    }

    static func json(of spec: MachineSpec) -> JSONValue {
        let rules = Dictionary(grouping: spec.headerRules, by: \.host.description).mapValues { rules -> JSONValue in
            let headers = rules.map { ($0.name, $0.value.replacing(HeaderRule.referencePrefix, with: secretPrefix)) }
            return .array([["transform": .fields(["headers": Dictionary(headers) { $1 }])]])
        }
        return rules.isEmpty ? json(spec.egress) : json(spec.egress).with(["rules": JSONValue.object(rules)])
    }

    static func json(_ policy: EgressPolicy?) -> JSONValue {
        switch policy {
        case nil, .open: [:]
        case .closed: .fields(["denyOut": [everything]])
        case .only(let rules): .fields(["denyOut": [everything], "allowOut": rules.map { "\($0)" }])
        case .except(let denied, let allowed):
            .fields(["denyOut": denied.map(\.description), "allowOut": allowed.map(\.description)])
        }
    }
}
