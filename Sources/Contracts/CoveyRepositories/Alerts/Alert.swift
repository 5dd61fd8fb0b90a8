package import CoveyModel

/// A condition of one resource that needs an operator.
package struct Alert: Hashable, Codable, Sendable {
    /// The resource that an alert is about.
    package struct Subject: Hashable, Codable, Sendable {
        /// `vm`, `volume`, `stack` or `node`.
        package let kind: String
        /// Nil for a node.
        package let tenant: String?
        package let name: String

        package init(kind: String, tenant: String? = nil, name: String) {
            self.kind = kind
            self.tenant = tenant
            self.name = name
        }

        var qualifiedName: String { tenant.map { "\($0)/\(name)" } ?? name }
    }

    private static let longestMessage: Int = 1000

    /// Named like a Prometheus alert: `CoveyBackupFailed`.
    package let condition: String
    package let subject: Subject
    package let message: String

    /// Truncates a message of more than 1,000 bytes.
    package init(_ condition: String, _ subject: Subject, _ message: String) {
        self.condition = condition
        self.subject = subject
        self.message = String(decoding: message.utf8.prefix(Self.longestMessage), as: UTF8.self)
    }

    /// The same whenever this condition holds for this subject: `CoveyBackupFailed/vm/default/db`.
    package var id: String { "\(condition)/\(subject.kind)/\(subject.qualifiedName)" }
}

/// The start or the end of an alert.
package struct AlertChange: Hashable, Codable, Sendable {
    package enum Status: String, Codable, Sendable { case firing, resolved }

    private struct Payload: Encodable {
        let id: String
        let status: Status
        let condition: String
        let subject: Alert.Subject
        let message: String
        let since: Timestamp
        let resolvedAt: Timestamp?
        let node: String
        let text: String
    }

    package let alert: Alert
    /// When the condition was first seen.
    package let since: Timestamp
    /// Nil for the start.
    package let resolvedAt: Timestamp?

    package var status: Status { resolvedAt == nil ? .firing : .resolved }

    /// The body of the webhook request.
    ///
    /// - Parameter node: The name of the node that sends it.
    package func json(from node: String) throws -> [UInt8] {
        let title: String = "\(alert.condition): \(alert.subject.kind) \(alert.subject.qualifiedName)"
        let text: String = status == .firing ? "[FIRING] \(title): \(alert.message)" : "[RESOLVED] \(title)"
        return try RecordCoding.encode(
            Payload(
                id: alert.id, status: status, condition: alert.condition, subject: alert.subject,
                message: alert.message, since: since, resolvedAt: resolvedAt, node: node, text: text))
    }
}
