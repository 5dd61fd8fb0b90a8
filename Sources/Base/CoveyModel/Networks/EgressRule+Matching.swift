extension EgressRule {
    package var isByName: Bool {
        switch target {
        case .block: false
        case .name, .domain: true
        }
    }

    /// Whether its name is in the domain of VMs.
    package var namesVMs: Bool {
        switch target {
        case .block: false
        case .name(let name): name.hasSuffix(".vm")
        case .domain(let domain): domain == "vm" || domain.hasSuffix(".vm")
        }
    }

    package func covers(_ address: IPAddress) -> Bool {
        guard case .block(let block) = target else { return false }
        return block.contains(address)
    }

    /// - Parameter name: In lower case, without a final dot.
    package func covers(_ name: String) -> Bool {
        switch target {
        case .block: false
        case .name(let wanted): name == wanted
        case .domain(let domain): name.hasSuffix("." + domain)
        }
    }
}

extension EgressPolicy {
    /// Empty unless it is an allow-list.
    package var rules: [EgressRule] { if case .only(let rules) = self { rules } else { [] } }

    /// Whether every port of an address may be reached without a rule.
    package func isOpen(to address: IPAddress) -> Bool {
        switch self {
        case .open: true
        case .closed, .only: false
        case .except(let denied, let allowed):
            allowed.contains { $0.contains(address) } || !denied.contains { $0.contains(address) }
        }
    }
}
