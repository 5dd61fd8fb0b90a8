/// An outbound connection, request or DNS lookup of a VM, and what became of it.
package struct ConnectionAttempt: Hashable, Codable, Sendable {
    package enum Verdict: String, Codable, Sendable, CaseIterable { case allowed, denied, failed }

    /// `dns`, `tcp`, `udp`, `http`, `tls` (passed on untouched) or `https` (read by the proxy).
    package var kind: String
    package var verdict: Verdict
    package var name: String?
    package var address: IPAddress?
    package var port: UInt16?
    /// The reason for the verdict, or which secrets were sent.
    package var detail: String?

    /// The guest chooses the name, so texts are cut and reduced to printable ASCII.
    package init(
        _ kind: String, _ verdict: Verdict, name: String? = nil, address: IPAddress? = nil, port: UInt16? = nil,
        detail: String? = nil
    ) {
        func printable(_ text: String) -> String {
            String(
                decoding: text.utf8.prefix(253).map { (32..<127).contains($0) ? $0 : UInt8(ascii: "?") }, as: UTF8.self)
        }
        self.kind = kind
        self.verdict = verdict
        self.name = name.map(printable)
        self.address = address
        self.port = port
        self.detail = detail.map(printable)
    }
}

/// An attempt and its repeats.
package struct ConnectionRecord: Hashable, Codable, Sendable {
    package var attempt: ConnectionAttempt
    /// Of the last repeat.
    package var time: Timestamp
    package var count: Int64

    package init(_ attempt: ConnectionAttempt, at time: Timestamp, count: Int64 = 1) {
        self.attempt = attempt
        self.time = time
        self.count = count
    }
}

/// The latest distinct attempts of one VM. Repeats are counted, so a loop does not displace other entries.
package struct ConnectionLog: Sendable {
    package static let limit = 1000

    private var byAttempt: [ConnectionAttempt: ConnectionRecord] = [:]

    package init() {}

    /// The oldest first.
    package var records: [ConnectionRecord] { byAttempt.values.sorted { $0.time < $1.time } }

    package mutating func add(_ record: ConnectionRecord) {
        var merged = record
        if let earlier = byAttempt[record.attempt] {
            merged.count &+= earlier.count
            merged.time = max(record.time, earlier.time)
        } else if byAttempt.count == Self.limit {
            for old in records.prefix(Self.limit / 10) { byAttempt[old.attempt] = nil }
        }
        byAttempt[record.attempt] = merged
    }
}
