internal import CoveyModel

/// The INPUT or FORWARD chain of iptables' filter table, as `iptables -S` listed it. Changes block.
struct IPTablesChain {
    /// The iptables binary of the chain's backend and IP version.
    let program: HostProgram
    /// `INPUT` or `FORWARD`.
    let name: String
    private let hasDropPolicy: Bool
    /// Each rule's arguments, in order.
    private let rules: [String]
    /// The rules that let an instance's bridges pass, spelled as iptables lists them.
    private let exceptions: [String]

    /// Reads a chain; nil if the binary is missing or the chain has rules that iptables cannot represent.
    init?(_ name: String, of binary: String, names: HostNames) throws {
        let program = HostProgram(name: binary, package: "iptables")
        guard program.path != nil else { return nil }
        let output = try program.run(["-w", "5", "-S", name])
        guard output.isSuccess else { return nil }
        let lines = String(decoding: output.text, as: UTF8.self).split(separator: "\n").map { String($0) }
        let (prefix, bridges) = ("-A \(name) ", "\(names.bridgePrefix)+")
        let diverted = "-i \(bridges) -p tcp -m conntrack --ctstate DNAT"
        let matches =
            name == "FORWARD"
            ? ["-i \(bridges)", "-o \(bridges)"]
            : ["udp", "tcp"].map { "-i \(bridges) -p \($0) -m \($0) --dport 53" } + [diverted]
        self.program = program
        self.name = name
        hasDropPolicy = lines.contains("-P \(name) DROP")
        rules = lines.filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
        exceptions = matches.map { "\($0) -m comment --comment \(names.table) -j ACCEPT" }
    }

    /// Whether the chain denies by default and lacks an exception.
    var blocksVMs: Bool { !missing.isEmpty }

    private var missing: [String] {
        guard hasDropPolicy || rules.contains(where: Self.deniesAll) else { return [] }
        return exceptions.filter { !rules[..<defaultIndex].contains($0) }
    }

    /// Where the default verdict starts. Exceptions go here, so the administrator's explicit rules still come first.
    private var defaultIndex: Int {
        rules.firstIndex { Self.deniesAll($0) || $0.hasPrefix("-j ufw-after-") || $0.hasPrefix("-j ufw6-after-") }
            ?? rules.count
    }

    private static func deniesAll(_ rule: String) -> Bool {
        let action = withoutLeadingComment(rule)
        return action == "-j DROP" || action.hasPrefix("-j REJECT")
    }

    /// A comment is listed as a match, but matches every packet. iptables quotes one that is not a single word.
    private static func withoutLeadingComment(_ rule: String) -> Substring {
        let option = "-m comment --comment "
        guard rule.hasPrefix(option) else { return rule[...] }
        var rest = rule.dropFirst(option.count)
        var isQuoted = false
        while let character = rest.popFirst(), isQuoted || character != " " {
            if character == "\\" { rest = rest.dropFirst() }
            if character == "\"" { isQuoted.toggle() }
        }
        return rest
    }

    /// Inserts the exceptions that are needed and missing.
    func addExceptions() throws {
        for rule in missing { try change("-I \(name) \(defaultIndex + 1) \(rule)") }
    }

    /// Deletes every copy of the exceptions.
    func removeExceptions() throws {
        for rule in rules where exceptions.contains(rule) { try change("-D \(name) \(rule)") }
    }

    private func change(_ command: String) throws {
        let output = try program.run(["-w", "5"] + command.split(separator: " ").map { String($0) })
        guard output.isSuccess else {
            throw CoveyError(
                .failure, "\(program.name) \(command) failed: \(output.errors.prefix { $0 != "\n" })",
                remedy: "run it as root to see the full error")
        }
    }
}
