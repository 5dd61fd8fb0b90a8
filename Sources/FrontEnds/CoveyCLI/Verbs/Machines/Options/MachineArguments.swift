internal import ArgumentParser
internal import CoveyModel

extension HealthAction: ExpressibleByArgument {}
extension ExpiryAction: ExpressibleByArgument {}

/// `stop` or `stay-down`.
struct HostShutdownArgument: ExpressibleByArgument, Sendable {
    let text: String

    init?(argument: String) { text = argument }

    static var allValueStrings: [String] { HostShutdownAction.allCases.map(\.rawValue) }

    /// Errors: what cannot be done, and why.
    var action: HostShutdownAction { get throws(CoveyError) { try HostShutdownAction(text: text) } }
}

/// `exec:COMMAND`, `tcp:PORT`, `http:PORT/PATH`; for a machine that exists, `none` too.
struct HealthArgument: ExpressibleByArgument, Sendable {
    /// Nil is none.
    let action: Probe.Action?

    init?(argument: String) {
        if argument == "none" {
            action = nil
            return
        }
        guard let action = Probe.Action(argument) else { return nil }
        self.action = action
    }

    static var allValueStrings: [String] { ["exec:COMMAND", "tcp:PORT", "http:PORT/PATH", "none"] }
}

/// A duration, or `none`.
struct TimeOrNone: ExpressibleByArgument, Sendable {
    /// Nil is none.
    let duration: Duration?

    init?(argument: String) {
        if argument == "none" {
            duration = nil
            return
        }
        guard let duration = Duration(text: argument), duration > .zero else { return nil }
        self.duration = duration
    }
}

/// `KEY=VALUE`, or `KEY-`.
struct KeyChange: ExpressibleByArgument, Sendable {
    let key: String
    /// Nil takes it away.
    let value: String?

    init?(argument: String) {
        if let pair = KeyValue(argument: argument) {
            (key, value) = (pair.key, pair.value)
        } else if argument.hasSuffix("-"), argument.count > 1, !argument.contains("=") {
            (key, value) = (String(argument.dropLast()), nil)
        } else {
            return nil
        }
    }
}

extension [KeyChange] {
    /// What is set, and what is taken away, in the order in which it is written. Errors: one key in both.
    func changes(_ option: String) throws -> (set: [String: String], removed: [String]) {
        var set: [String: String] = [:]
        var removed: [String] = []
        for change in self {
            if let value = change.value {
                set[change.key] = value
            } else if !removed.contains(change.key) {
                removed.append(change.key)
            }
        }
        if let both = removed.first(where: { set[$0] != nil }) {
            throw ValidationError("\(option) \(both) is both set and removed")
        }
        return (set, removed)
    }
}
