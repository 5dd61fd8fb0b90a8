/// A call in a node's audit log. It holds no argument of the call but the resource's name, so no secret.
package struct AuditEntry: Hashable, Codable, Sendable {
    /// The result of a call that has not ended, or whose daemon died.
    package static let started = "started"
    /// The result of a call that succeeded.
    package static let succeeded = "ok"

    /// Counts the entries of its node from 1.
    package var sequence: Int64 = 0
    /// When it was written.
    package var time: Timestamp
    /// The name of the node that took the call.
    package var node = ""
    /// Who called, such as `uid:1000`.
    package var subject: String
    /// Who opened the console session that ``subject`` is.
    package var creator: String?
    /// The caller's own tenant, if the call was about something outside it.
    package var callerTenant: String?
    /// From where: `socket`, or a network address.
    package var source: String
    /// The RPC, such as `VirtualMachines/Create`.
    package var method: String
    /// The tenant; nil for a call that concerns the host.
    package var tenant: String?
    /// The name of what it acts on.
    package var resource: String?
    /// The id of that resource, if the call has found or created it.
    package var resourceID: String?
    /// The caller's request id.
    package var requestID: String?
    /// ``started``, ``succeeded`` or the error's code.
    package var result: String
    /// The sequence number of the entry that recorded this call's start.
    package var start: Int64?

    /// An entry that has not been written yet.
    package init(time: Timestamp, subject: String, source: String, method: String, result: String) {
        (self.time, self.subject, self.source, self.method, self.result) = (time, subject, source, method, result)
    }

    /// Whether the caller was turned away.
    package var isDenial: Bool { [ErrorCode.denied, .unauthenticated].map(\.rawValue).contains(result) }
}

/// Which entries are wanted.
package struct AuditFilter: Hashable, Sendable {
    /// The most entries that one query returns.
    package static let largestLimit = 10_000

    /// Only this tenant's.
    package var tenant: String?
    /// Only this caller's.
    package var subject: String?
    /// None that is older.
    package var since: Timestamp?
    /// Only denials.
    package var onlyDenials = false
    /// The newest so many.
    package var limit = 100

    /// The newest entries of all.
    package init() {}

    /// Whether an entry is wanted.
    package func takes(_ entry: AuditEntry) -> Bool {
        (tenant == nil || tenant == entry.tenant || tenant == entry.callerTenant)
            && (subject == nil || subject == entry.subject || subject == entry.creator)
            && entry.time >= since ?? entry.time && (!onlyDenials || entry.isDenial)
    }
}

/// The state of one node's audit log.
package struct AuditVerdict: Hashable, Codable, Sendable {
    /// The node's name.
    package var node: String
    /// How many entries were checked.
    package var entries: Int64
    /// What is wrong; empty if the log is intact.
    package var problems: [String]

    /// Puts the parts together.
    package init(node: String, entries: Int64, problems: [String]) {
        (self.node, self.entries, self.problems) = (node, entries, problems)
    }
}

/// The newest entry of an audit log. A copy in the store shows that the log was cut or rewritten.
package struct AuditHead: Hashable, Codable, Sendable {
    /// Its sequence number; 0 for an empty log.
    package var sequence: Int64
    /// Its hash.
    package var hash: String

    /// Puts the parts together.
    package init(sequence: Int64 = 0, hash: String = "") { (self.sequence, self.hash) = (sequence, hash) }
}
