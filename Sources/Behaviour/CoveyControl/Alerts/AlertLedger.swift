internal import CoveyModel
internal import CoveyRepositories

/// Turns findings into changes, and schedules their delivery. Its `time` is that of a monotonic clock.
struct AlertLedger: Sendable {
    /// Further alerts fire when there is room.
    static let mostRecords: Int = 1000
    private static let backoff: [Duration] = [.seconds(5), .seconds(15), .seconds(30)]
    private static let longestBackoff: Duration = .seconds(60)

    private(set) var records: [String: AlertRecord]
    /// The ids of the records that differ from the store's.
    var unsaved: Set<String> = []
    private var firstSeen: [String: (time: Duration, since: Timestamp)] = [:]
    private var retries: [String: (failures: Int, due: Duration)] = [:]

    init(_ records: [String: AlertRecord] = [:]) { self.records = records }

    /// Fires the findings that have outlasted their delay, and resolves the alerts that are not among them.
    mutating func observe(_ findings: [AlertSurvey.Finding], at time: Duration, now: Timestamp) {
        let ids: Set<String> = Set(findings.map(\.alert.id))
        firstSeen = firstSeen.filter { ids.contains($0.key) }
        for id in records.keys.sorted() where !ids.contains(id) { change(id) { $0.resolve(at: now) } }
        for finding in findings {
            let id: String = finding.alert.id
            let first: (time: Duration, since: Timestamp) = firstSeen[id] ?? (time, now)
            firstSeen[id] = first
            guard time - first.time >= finding.delay, records[id] != nil || records.count < Self.mostRecords else {
                continue
            }
            change(id) { $0.fire(finding.alert, since: first.since) }
        }
    }

    /// The change to send next; nil if none is due. Retries take turns, after the first attempts.
    func next(at time: Duration) -> AlertChange? {
        func due(_ change: AlertChange) -> Duration { retries[change.alert.id]?.due ?? .zero }
        let ready: [AlertChange] = records.values.compactMap(\.pending.first).filter { due($0) <= time }
        return ready.min { (due($0), $0.since, $0.alert.id) < (due($1), $1.since, $1.alert.id) }
    }

    mutating func noteDelivery(of id: String) {
        retries[id] = nil
        change(id) { $0.noteDelivery() }
    }

    mutating func noteFailure(of id: String, at time: Duration) {
        let failures: Int = retries[id]?.failures ?? 0
        retries[id] = (failures + 1, time + (Self.backoff.dropFirst(failures).first ?? Self.longestBackoff))
    }

    private mutating func change(_ id: String, _ body: (inout AlertRecord) -> Void) {
        let old: AlertRecord = records[id] ?? AlertRecord()
        var record: AlertRecord = old
        body(&record)
        guard record != old else { return }
        records[id] = record.isEmpty ? nil : record
        unsaved.insert(id)
    }
}
