package import CoveyModel

/// The state of one alert, and its changes that the webhook has not accepted yet.
package struct AlertRecord: Hashable, Codable, Sendable {
    private static let mostPending: Int = 6

    /// The change that started the alert; nil once it is resolved.
    package private(set) var firing: AlertChange?
    /// Oldest first. Starts and ends alternate.
    package private(set) var pending: [AlertChange] = []

    /// The record of an alert that has not fired.
    package init() {}

    /// Whether there is nothing to remember.
    package var isEmpty: Bool { firing == nil && pending.isEmpty }

    /// Queues the start, unless the alert is firing.
    package mutating func fire(_ alert: Alert, since: Timestamp) {
        guard firing == nil else { return }
        let change: AlertChange = AlertChange(alert: alert, since: since, resolvedAt: nil)
        firing = change
        enqueue(change)
    }

    /// Queues the end, if the alert is firing.
    package mutating func resolve(at now: Timestamp) {
        guard let start = firing else { return }
        firing = nil
        enqueue(AlertChange(alert: start.alert, since: start.since, resolvedAt: now))
    }

    /// Removes the oldest pending change.
    package mutating func noteDelivery() { pending = Array(pending.dropFirst()) }

    private mutating func enqueue(_ change: AlertChange) {
        pending.append(change)
        // A flapping alert keeps its first start and end, and its newest changes.
        if pending.count > Self.mostPending { pending.removeSubrange(2...3) }
    }
}
