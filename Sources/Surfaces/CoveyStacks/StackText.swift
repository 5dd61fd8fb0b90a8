package import CoveyModel
internal import Yams

extension Stack {
    /// Everything that exists as a stack: what the daemon makes by itself, and what only this host can have, is left out.
    ///
    /// - Returns: the stack, and what another host would miss.
    package static func exported(_ name: String, _ resources: [StackResource]) -> (stack: Stack, notes: [String]) {
        var kept: [StackResource] = []
        var notes: [String] = []
        let machines = resources.filter(\.kind.isWorkload)
        let images = Set(machines.compactMap { $0.fields["image"]?.shown })
        for kind in StackKind.allCases + [.stack] {
            for var resource in resources where resource.kind == kind {
                switch kind {
                case .networks: if resource.name == defaultNetwork { continue }
                case .images:
                    guard images.contains(resource.name), resource.name != builtInImage else { continue }
                    guard !resource.fields.isEmpty else {
                        notes.append(
                            "image \(resource.name) has no source that a stack can declare; transfer it with "
                                + "covey image export")
                        continue
                    }
                case .machines, .services:
                    resource.dropChosen()
                    if !resource.unsaid.isEmpty {
                        let what = resource.unsaid.joined(separator: ", ")
                        notes.append("vm \(resource.name) has settings that cannot be exported: \(what)")
                    }
                case .volumes, .stack: break
                }
                // A file names directories, and no members that are gone.
                if case .list(let names)? = resource.fields["backupExclude"] {
                    resource.fields["backupExclude"] = .list(names.filter { $0.hasPrefix("/") })
                }
                resource.dropEmpty()
                kept.append(resource)
            }
        }
        return (Stack(name: name, resources: kept), notes)
    }

    private static let defaultNetwork = "default"
    private static let builtInImage = "busybox"

    /// The file that says it.
    package func text() throws(CoveyError) -> String {
        var pairs: [(Yams.Node, Yams.Node)] = [(Yams.Node("stack"), Yams.Node(name))]
        for whole in resources where whole.kind == .stack { pairs += Self.pairs(whole) }
        for kind in StackKind.allCases {
            let those = resources.filter { $0.kind == kind }.map { (Self.scalar($0.name), Yams.Node(Self.pairs($0))) }
            if !those.isEmpty { pairs.append((Yams.Node(kind.rawValue), Yams.Node(those))) }
        }
        do { return try Yams.serialize(node: Yams.Node(pairs), width: -1, allowUnicode: true) } catch {
            throw CoveyError(.failure, "the stack cannot be written as YAML: \(error)")
        }
    }

    private static func pairs(_ resource: StackResource) -> [(Yams.Node, Yams.Node)] {
        resource.kind.fields.compactMap { field in
            resource.fields[field.name].map { (Yams.Node(field.name), node($0)) }
        }
    }

    private static func node(_ value: StackValue) -> Yams.Node {
        switch value {
        case .text(let text): scalar(text)
        case .number(let number): Yams.Node("\(number)")
        case .flag(let flag): Yams.Node(flag ? "true" : "false")
        case .list(let texts): Yams.Node(texts.map { scalar($0) })
        case .map(let pairs): Yams.Node(pairs.sorted { $0.key < $1.key }.map { (scalar($0.key), scalar($0.value)) })
        }
    }

    /// A text that nothing takes for a number or a flag.
    private static func scalar(_ text: String) -> Yams.Node {
        let isSize = ByteCount(text) != nil && text.utf8.last.map { (65...90).contains($0) } == true
        let isWord =
            text.utf8.first.map { (97...122).contains($0) || (65...90).contains($0) } == true
            && text.utf8.allSatisfy { (33...126).contains($0) && !":#,[]{}&*!|>'\"%@`".utf8.contains($0) }
            && !["true", "false", "yes", "no", "on", "off", "null", "y", "n"].contains(text.lowercased())
        return Yams.Node(text, Tag(.str), isSize || isWord ? .plain : .doubleQuoted)
    }
}

extension StackResource {
    /// Leaves out what the daemon chose, where another host would choose otherwise.
    fileprivate mutating func dropChosen() {
        if case .list(let texts)? = fields["networks"] {
            fields["networks"] = .list(
                texts.compactMap { NetworkAttachment($0) }.map { attachment in
                    guard attachment.network != "default" else { return "default" }
                    var kept = attachment
                    kept.mac = nil
                    return kept.text
                })
        }
    }

    /// Omits defaults and keys that are not exported. An empty list of networks is not the default.
    fileprivate mutating func dropEmpty() {
        for field in kind.fields where field.name != "networks" {
            let value = fields[field.name]
            if !field.isExported || value == field.empty || value == field.standard { fields[field.name] = nil }
        }
    }
}
