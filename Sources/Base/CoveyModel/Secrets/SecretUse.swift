/// Where a guest finds a secret: `VARIABLE=NAME` or `/PATH=NAME`.
package struct SecretUse: Hashable, Sendable, TextCoded {
    package let target: String
    package let secret: String

    package init?(_ text: String) {
        guard let sign = text.lastIndex(of: "=") else { return nil }
        target = String(text[..<sign])
        secret = String(text[sign...].dropFirst())
        let isVariable =
            (1...256).contains(target.utf8.count)
            && target.utf8.allSatisfy { $0 > 32 && $0 < 127 && $0 != 47 && $0 != 61 }
        guard isFile || isVariable, !secret.isEmpty else { return nil }
    }

    package var isFile: Bool { target.hasPrefix("/") }

    package var description: String { "\(target)=\(secret)" }
}

/// A change of the secrets that a VM has.
package struct SecretChange: Hashable, Sendable, CustomStringConvertible {
    /// Each replaces the secret or variable that has its target.
    package var added: [SecretUse] = []
    /// Variables and paths.
    package var removed: [String] = []
    /// Replaces all header rules.
    package var headers: [HeaderRule]?

    package init(added: [SecretUse] = []) { self.added = added }

    package var isEmpty: Bool { self == SecretChange() }

    /// Tells it from another change.
    package var description: String {
        "secrets \(added) without \(removed) headers \(headers.map { $0.map { [$0.host.description, $0.name, $0.value] } } ?? [[]])"
    }

    package func apply(to spec: inout MachineSpec) {
        guard !isEmpty else { return }
        var runtime = spec.runtime ?? RuntimeOptions()
        let replaced = Set(removed + added.map(\.target))
        runtime.secrets = runtime.secrets.filter { !replaced.contains($0.target) } + added
        runtime.headers = headers ?? runtime.headers
        spec.runtime = runtime.unlessDefault
        for use in added { spec.environment[use.target] = nil }
    }
}

extension MachineSpec {
    private static let mostSecrets = 32

    package var secrets: [SecretUse] { runtime?.secrets ?? [] }

    package var headerRules: [HeaderRule] { runtime?.headers ?? [] }

    /// The secrets that its variables, files and header rules name, sorted.
    package var secretNames: [String] { Set(secrets.map(\.secret) + headerRules.flatMap(\.secrets)).sorted() }

    /// Errors: ``ErrorCode/invalid``.
    package func checkSecrets() throws(CoveyError) {
        guard max(secrets.count, headerRules.count, secretNames.count) <= Self.mostSecrets else {
            throw CoveyError(
                .invalid, "too many secrets or header rules", remedy: "use at most \(Self.mostSecrets) of each")
        }
        try MachineFile.check(secrets.filter(\.isFile).map { MachineFile(path: $0.target, content: []) })
        var targets: Set<String> = []
        for use in secrets where environment[use.target] != nil || !targets.insert(use.target).inserted {
            throw CoveyError(.invalid, "the variable \(use.target) is set twice", remedy: "use one --env or --secret")
        }
        for rule in headerRules { try rule.check() }
        for name in secretNames { try Names.check(name, kind: "secret") }
    }
}
