internal import CoveyModel
internal import CoveyRepositories
internal import Logging
internal import Synchronization

/// Stores the events of data that the trash has not kept for its whole time.
///
/// A full disk may take an event only when the deletion that it reports has freed some space, so that one waits here.
final class LossReports: Sendable {
    private struct Report: Sendable {
        let happening: Happening
        let target: ResourceReference
        let id: MachineID
        let tenant: Tenant
    }

    private let events: Events
    private let logger: Logger
    private let onDelay: @Sendable () -> Void
    private let delayed: Mutex<[Report]> = Mutex([])

    /// - Parameter onDelay: Has ``storeDelayed()`` called.
    init(_ host: MachineHost, onDelay: @escaping @Sendable () -> Void) {
        events = host.repositories.events
        logger = host.logger
        self.onDelay = onDelay
    }

    /// - Parameter isUrgent: Whether the deletion continues during an outage of the store, which is otherwise thrown.
    func report(
        _ message: String, _ kind: DataKind, _ id: MachineID, _ note: DataNote?, at path: String, isUrgent: Bool = false
    ) async throws {
        let target: ResourceReference = ResourceReference(kind.rawValue, note?.name ?? "\(id)")
        logger.notice("data has left the trash early", metadata: ["resource": "\(target)", "reason": "\(message)"])
        let report: Report = Report(
            happening: Happening(.trashEvicted, "\(kind.rawValue) \(target.name): \(message)", detail: path),
            target: target, id: id, tenant: try note?.tenant.map { try Tenant($0) } ?? .standard)
        do { try await store(report) } catch let error as CoveyError where isUrgent || !error.isOutage {
            delayed.withLock { $0.append(report) }
            onDelay()
        }
    }

    /// One task calls this. Errors: the store's, after which the next call continues.
    func storeDelayed() async throws {
        while let report = delayed.withLock({ $0.first }) {
            try await store(report)
            delayed.withLock { _ = $0.removeFirst() }
        }
    }

    private func store(_ report: Report) async throws {
        try await events.tell(report.happening, about: report.target, "\(report.id)", report.tenant)
    }
}
