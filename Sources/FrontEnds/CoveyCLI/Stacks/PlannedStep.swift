internal import CoveyModel
internal import CoveyStacks

/// A step as it is printed.
struct PlannedStep: Encodable {
    struct Field: Encodable {
        let name: String
        let from: String?
        let to: String
    }

    /// A value that stays although the file lacks it.
    struct Unlisted: Encodable {
        let name: String
        let value: String
    }

    let action: String
    let kind: String
    let name: String
    let fields: [Field]
    /// The keys that the VM has already, and gets by its restart.
    let pending: [String]?
    let unlisted: [Unlisted]?

    init(_ step: StackStep) {
        action = step.restarts && !step.isPartial ? "restart" : step.action.rawValue
        kind = step.resource.kind.singular
        name = step.resource.name
        fields = step.differences.map { difference in
            let key = difference.field
            // Env files usually hold secrets.
            let hidesValues = key == "env" && step.resource.fields["envFile"] != nil
            let edited = step.there.map { step.resource.edited(key, since: $0) } ?? []
            return Field(
                name: key, from: difference.from.map { Self.text($0, of: key, hidesValues: hidesValues) },
                to: Self.text(difference.to, of: key, hidesValues: hidesValues, edited: edited))
        }
        let waiting = step.restarts ? step.there?.pendingKeys ?? [] : []
        pending = waiting.isEmpty ? nil : waiting
        let kept = step.unlisted.sorted { $0.key < $1.key }.map {
            Unlisted(name: $0.key, value: Self.text($0.value, of: $0.key, hidesValues: $0.key == "env"))
        }
        unlisted = kept.isEmpty ? nil : kept
    }

    /// The column WHAT.
    var text: String {
        var parts = fields.map { "\($0.name): \($0.from ?? "none") -> \($0.to)" }
        parts += (pending ?? []).map { "\($0): waits for a start" }
        parts += (unlisted ?? []).map { "\($0.name): \($0.value) stays, not in the file" }
        return parts.isEmpty ? "-" : parts.joined(separator: "; ")
    }

    private static func text(_ value: StackValue, of key: String, hidesValues: Bool, edited: [String] = []) -> String {
        switch value {
        case .unset: "none"
        case .map(let pairs) where hidesValues: StackValue.list(pairs.keys.sorted()).shown
        case .list(let items) where key == "files":
            StackValue.list(
                items.compactMap { HostFile($0)?.target }.filter { !HostFile.seedPaths.contains($0) }
                    .map { edited.contains($0) ? "\($0) (edited)" : $0 }
            ).shown
        case _: edited.isEmpty ? value.shown : "\(value.shown) (edited)"
        }
    }
}
