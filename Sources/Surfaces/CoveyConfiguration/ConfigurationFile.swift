internal import CoveyModel
internal import CoveyText
internal import Yams

/// A configuration file's settings with their lines.
struct ConfigurationFile: Sendable {
    /// A value as it is written.
    struct Value: Sendable {
        let text: String
        let line: Int
    }

    let path: String
    let values: [SettingKey: Value]

    /// Reads a file. One that is not there is empty unless it is `required`.
    static func read(_ path: String, required: Bool) throws -> ConfigurationFile {
        let text: String
        do throws(CoveyError) { text = try TextFile(path).text } catch {
            guard error.code == .notFound else { throw error }
            guard !required else {
                throw CoveyError(
                    .notFound, "the configuration file \(path) does not exist",
                    remedy: "specify an existing file with --config")
            }
            return ConfigurationFile(path: path, values: [:])
        }
        return try InputText.parse(text, path: path) { try parse($0, path: path) }
    }

    /// Reads a text. Errors: ``ErrorCode/invalid`` with the line.
    static func parse(_ text: String, path: String) throws -> ConfigurationFile {
        try YAMLKeys.check(text, path: path)
        let root: Yams.Node?
        do {
            root = try Yams.compose(yaml: text)
        } catch {
            // The parser quotes the line, and a URL in it may hold a token.
            let reason: String = "\(error)".replacing(#/:\/\/\S+/#, with: "://…")
            throw CoveyError(
                .invalid, "\(path) is not valid YAML: \(reason)", remedy: "list the settings with covey config show")
        }
        var values: [SettingKey: Value] = [:]
        if let root { try walk(root, [], path, &values) }
        return ConfigurationFile(path: path, values: values)
    }

    private static func walk(
        _ node: Yams.Node, _ parents: [String], _ path: String, _ values: inout [SettingKey: Value]
    ) throws {
        if node.isNull { return }
        guard let mapping = node.mapping else {
            throw refusal(path, node, "\(parents.joined(separator: ".")) must be a map of settings")
        }
        for (keyNode, value) in mapping {
            guard let name = keyNode.string else { throw refusal(path, keyNode, "a key must be a string") }
            if parents.isEmpty, name.hasPrefix("x-") { continue }
            let full = parents + [name]
            let joined = full.joined(separator: ".")
            if let key = SettingKey(rawValue: joined) {
                guard let text = text(of: value, for: key) else {
                    throw refusal(path, value, "\(joined) must be a single value")
                }
                guard values[key] == nil else { throw refusal(path, keyNode, "\(joined) is given twice") }
                values[key] = Value(text: text, line: keyNode.mark?.line ?? 0)
            } else if SettingKey.allCases.contains(where: { $0.rawValue.hasPrefix(joined + ".") }) {
                try walk(value, full, path, &values)
            } else {
                var error = refusal(path, keyNode, "unknown key \(joined)")
                let known = SettingKey.allCases.map { $0.components.prefix(full.count).joined(separator: ".") }
                if let meant = Spelling.closest(to: joined, in: known) { error.remedy = "did you mean \(meant)?" }
                throw error
            }
        }
    }

    private static let lists: Set<SettingKey> = [
        .catalogSources, .etcdJoin, .networkPool, .networkResolvers, .registryMirrors, .registryPlainHTTP,
    ]

    /// A value as one string. Settings with several entries also take a list, or a map for `NAME=VALUE` entries.
    private static func text(of node: Yams.Node, for key: SettingKey) -> String? {
        if let scalar = node.scalar { return node.isNull ? "" : InputText.trimmed(scalar.string) }
        guard lists.contains(key) else { return nil }
        var entries: [String] = []
        for item in node.sequence ?? [] {
            guard let text = item.scalar?.string else { return nil }
            entries.append(text)
        }
        for (name, value) in node.mapping ?? [:] {
            guard let name = name.scalar?.string, let value = value.scalar?.string else { return nil }
            entries.append("\(name)=\(value)")
        }
        return entries.joined(separator: " ")
    }

    private static func refusal(_ path: String, _ node: Yams.Node, _ why: String) -> CoveyError {
        let line = node.mark.map { ":\($0.line)" } ?? ""
        return CoveyError(
            .invalid, "\(path)\(line): \(why)",
            remedy: "the settings are \(SettingKey.allCases.map(\.rawValue).joined(separator: ", "))")
    }
}

extension Yams.Node {
    var isNull: Bool {
        guard let scalar else { return false }
        return scalar.style == .plain && ["", "~", "null"].contains(scalar.string)
    }
}
