package import CoveyModel
package import CoveyRepositories
package import Logging

/// Sends the start and the end of each alert to a webhook, at least once and in order per alert.
package struct AlertNotifier: Sendable {
    private static let interval: Duration = .seconds(10)
    private static let outageDelay: Duration = .seconds(60)
    /// Limits the requests to a receiver that is down.
    private static let mostFailuresPerPass: Int = 3

    private let repositories: Repositories
    private let node: NodeID
    private let name: String
    private let isShared: Bool
    private let clock: StoreClock
    private let logger: Logger
    private let post: @Sendable ([UInt8]) async throws -> Void

    /// - Parameters:
    ///   - name: This node's name.
    ///   - isShared: Whether other daemons may use the store. One of those with a notifier is elected then.
    ///   - post: Sends a JSON body within a deadline, and throws unless it was accepted. Its errors are logged.
    package init(
        _ repositories: Repositories, node: NodeID, name: String, isShared: Bool, clock: StoreClock = StoreClock(),
        logger: Logger, post: @escaping @Sendable ([UInt8]) async throws -> Void
    ) {
        self.repositories = repositories
        self.node = node
        self.name = name
        self.isShared = isShared
        self.clock = clock
        self.logger = logger
        self.post = post
    }

    /// Runs until it is cancelled, through store outages and lost elections.
    package func run() async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await campaign() }
            group.addTask { try await watchStore() }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    private func campaign() async throws {
        let election: Election = Election(store: repositories.store, name: "alerts", candidate: "\(node)", clock: clock)
        while true {
            do {
                if isShared {
                    try await election.lead { try await watchRecords(repositories.fenced(by: $0).alerts) }
                } else {
                    try await watchRecords(repositories.alerts)
                }
            } catch {
                try Task.checkCancellation()
                logger.debug("the alert notifier is restarting", metadata: ["error": "\(error)"])
            }
            try await clock.sleep(clock.elapsed() + .seconds(1))
        }
    }

    private func watchRecords(_ alerts: Alerts) async throws {
        let stored: (records: [String: AlertRecord], unreadable: [String]) = try await alerts.list()
        for key in stored.unreadable { logger.warning("cannot read an alert's record", metadata: ["key": "\(key)"]) }
        var ledger: AlertLedger = AlertLedger(stored.records)
        var survey: AlertSurvey = AlertSurvey()
        var surveyed: Revision?
        while true {
            let start: Duration = clock.elapsed()
            do {
                let revision: Revision = try await repositories.store.currentRevision()
                if revision != surveyed { survey = try await AlertSurvey.read(repositories, from: node) }
                surveyed = revision
                let now: Timestamp = repositories.now()
                ledger.observe(survey.findings(at: now), at: start, now: now)
            } catch {
                try Task.checkCancellation()
                logger.warning("cannot check for alerts", metadata: ["error": "\(error)"])
            }
            try await save(&ledger, to: alerts)
            try await deliver(&ledger, savingTo: alerts, until: start + Self.interval)
            try await clock.sleep(start + Self.interval)
        }
    }

    /// Each node reports its own loss of the store, so this state is in memory only.
    private func watchStore() async throws {
        let subject: Alert.Subject = Alert.Subject(kind: "node", name: name)
        var ledger: AlertLedger = AlertLedger()
        while true {
            let start: Duration = clock.elapsed()
            var findings: [AlertSurvey.Finding] = []
            do { _ = try await repositories.store.incarnation() } catch {
                try Task.checkCancellation()
                let alert: Alert = Alert("CoveyStoreUnavailable", subject, "it cannot read the store: \(error)")
                findings.append(AlertSurvey.Finding(alert: alert, delay: Self.outageDelay))
            }
            ledger.observe(findings, at: start, now: repositories.now())
            try await deliver(&ledger, savingTo: nil, until: clock.elapsed() + Self.interval)
            try await clock.sleep(start + Self.interval)
        }
    }

    /// Attempts at least one change, if any is due.
    private func deliver(_ ledger: inout AlertLedger, savingTo alerts: Alerts?, until end: Duration) async throws {
        var failures: Int = 0
        repeat {
            guard let change = ledger.next(at: clock.elapsed()) else { return }
            let id: String = change.alert.id
            do {
                try await post(try change.json(from: name))
                ledger.noteDelivery(of: id)
                logger.info("alert sent", metadata: ["alert": "\(id)", "status": "\(change.status.rawValue)"])
            } catch {
                try Task.checkCancellation()
                failures += 1
                ledger.noteFailure(of: id, at: clock.elapsed())
                logger.warning("cannot send an alert", metadata: ["alert": "\(id)", "error": "\(error)"])
            }
            if let alerts { try await save(&ledger, to: alerts) }
        } while failures < Self.mostFailuresPerPass && clock.elapsed() < end
    }

    /// A full disk must not hold back the alerts that it causes, so only a lost election is thrown.
    private func save(_ ledger: inout AlertLedger, to alerts: Alerts) async throws {
        do {
            for id in ledger.unsaved.sorted() {
                try await alerts.save(ledger.records[id] ?? AlertRecord(), as: id)
                ledger.unsaved.remove(id)
            }
        } catch let error as CoveyError where error.code != .conflict {
            logger.warning("cannot store the state of alerts", metadata: ["error": "\(error)"])
        }
    }
}
