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
            guard allowed.contains(everything) else { return rules.isEmpty ? .closed : .only(rules) }
            // That overrides only what is denied of IPv4.
            let six: [AddressBlock] = denied.compactMap { AddressBlock($0) }.filter {
                $0.description.contains(":" as Character)
            }
            return six.isEmpty ? .open : .except(six, allowed: allowed.compactMap { AddressBlock($0) })
        }
        if denied.isEmpty { return nil }
        return .except(
            try blocks(
                denied, "denyOut", remedy: "deny \(everything), and list the domains that are needed in allowOut"),
            allowed: try blocks(allowed, "allowOut", remedy: "add \(everything) to denyOut, or leave it out"))
    }

    /// What a request to create a sandbox states, on top of the spec of its snapshot. What it leaves out is inherited.
    ///
    /// - Parameter sendsDefaults: Whether the client sends `allow_internet_access: true` without having been told to.
    static func claim(_ body: Fields, over inherited: MachineSpec, sendsDefaults: Bool) throws -> (
        egress: EgressPolicy?, secrets: SecretChange
    ) {
        let network: Fields = try body.object("network")
        let allowsInternet: Bool = try body.flag("allow_internet_access", default: true)
        var egress: EgressPolicy? = try policy(network, allowsInternet: allowsInternet)
        if egress == nil, let own = inherited.egress, own != .open {
            if network.members["denyOut"] != nil || body.members["allow_internet_access"] != nil && !sendsDefaults {
                egress = .open
            } else if network.members["allowOut"] != nil {
                throw CoveyError(
                    .invalid, "allowOut alone does not say what becomes of the snapshot's egress rules",
                    remedy: "add \(everything) to denyOut to allow only that list, or set allow_internet_access to true"
                )
            }
        }
        guard network.members["rules"] != nil else { return (egress, SecretChange()) }
        return (egress, try secrets(network, replacing: inherited))
    }

    /// Leaves a VM only the secrets that the rules name.
    static func secrets(_ network: Fields, replacing spec: MachineSpec) throws -> SecretChange {
        var change: SecretChange = SecretChange()
        let rules: [HeaderRule] = try headers(network)
        if rules != spec.headerRules { change.headers = rules }
        if network.members["rules"] != nil { change.removed = spec.secrets.map(\.target) }
        return change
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
