internal import CoveyModel
internal import FoundationEssentials

/// The path of a VM's new connection through another program's nftables base chain. Source: libnftables-json(5).
///
/// A rule takes effect only if it matches every packet from the instance's bridges, so the result is the chain's
/// default for VMs, whatever exceptions it has for single addresses or ports.
struct ChainTrace {
    /// Why a chain denies VM traffic.
    enum Denial {
        /// The chain's policy is drop.
        case policy
        /// A reject or drop rule matches all of it.
        case rule
    }

    private enum Verdict { case accept, deny }

    /// The kernel's limit on nested jumps.
    private static let maximumDepth = 16

    /// Nil if the chain accepts VM traffic.
    private(set) var denial: Denial?
    /// The statements of each rule that is evaluated before the verdict.
    private var visited: [[JSONValue]] = []
    private let chain: FirewallContents.BaseChain
    private let bridgePrefix: String

    /// Lists the chain and those that it jumps to. Blocks. A chain that cannot be listed counts as empty.
    init(_ chain: FirewallContents.BaseChain, names: HostNames) throws {
        self.chain = chain
        bridgePrefix = names.bridgePrefix
        switch try follow(chain.name, depth: 0) {
        case .accept: denial = nil
        case .deny: denial = .rule
        case nil: denial = chain.policy == "drop" ? .policy : nil
        }
    }

    /// Whether a rule before the verdict names the bridges. In an input chain, a rule for DNS alone is not enough.
    var hasBridgeRule: Bool {
        visited.contains { rule in
            let isDNSOnly = chain.hook == "input" && rule.contains(where: Self.matchesDNS)
            return !isDNSOnly && rule.flatMap(\.strings).contains { $0.hasPrefix(bridgePrefix) }
        }
    }

    /// Whether a rule before the verdict accepts port 53.
    var acceptsDNS: Bool {
        visited.contains { rule in rule.contains(where: Self.matchesDNS) && rule.last?["accept"] != nil }
    }

    /// Nil if the packet returns to the calling chain.
    private mutating func follow(_ name: String, depth: Int) throws -> Verdict? {
        guard depth <= Self.maximumDepth else { return nil }
        for rule in try rules(of: name) {
            visited.append(rule)
            guard let last = rule.last, rule.dropLast().allSatisfy(passesAllVMTraffic) else { continue }
            if last["accept"] != nil { return .accept }
            if last["drop"] != nil || last["reject"] != nil { return .deny }
            if last["return"] != nil { return nil }
            if let target = last["goto"]?["target"]?.text { return try follow(target, depth: depth + 1) }
            if let target = last["jump"]?["target"]?.text, let verdict = try follow(target, depth: depth + 1) {
                return verdict
            }
        }
        return nil
    }

    private func rules(of name: String) throws -> [[JSONValue]] {
        let output = try HostProgram.nft.run(["-j", "list", "chain", chain.family, chain.table, name])
        guard output.isSuccess, let listing = try? JSONDecoder().decode(JSONValue.self, from: Data(output.text)) else {
            return []
        }
        return (listing["nftables"]?.elements ?? []).compactMap { $0["rule"]?["expr"]?.elements }
    }

    private func passesAllVMTraffic(_ statement: JSONValue) -> Bool {
        if statement["counter"] != nil || statement["log"] != nil { return true }
        guard let match = statement["match"], match["op"]?.text == "==",
            match["left"]?["meta"]?["key"]?.text == "iifname"
        else { return false }
        return (match["right"]?.strings ?? []).contains { $0.hasSuffix("*") && bridgePrefix.hasPrefix($0.dropLast()) }
    }

    private static func matchesDNS(_ statement: JSONValue) -> Bool {
        guard let match = statement["match"] else { return false }
        return match["left"]?["payload"]?["field"]?.text == "dport" && match["right"] == .integer(53)
    }
}

extension JSONValue {
    /// All strings in the value, at any depth.
    fileprivate var strings: [String] {
        switch self {
        case .string(let text): [text]
        case .array(let values): values.flatMap(\.strings)
        case .object(let members): members.values.flatMap(\.strings)
        case .null, .bool, .integer, .large, .number: []
        }
    }
}
