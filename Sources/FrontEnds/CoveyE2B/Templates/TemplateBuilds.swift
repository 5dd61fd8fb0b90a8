internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials

/// The builds on this node, in memory. Only a build's result is stored.
actor TemplateBuilds {
    enum Phase: String { case waiting, building, ready, error }

    struct Build: Sendable {
        let id = UUID().uuidString.lowercased()
        let names: [TemplateName]
        let settings: TemplateSettings
        let log = BuildLog()
        var phase = Phase.waiting
        var failure: String?
        var changedAt = ContinuousClock.now
    }

    /// Of each tenant.
    private static let mostBuilds = 64
    private static let mostRunning = 4
    private static let limit = Duration.seconds(7200)

    /// By tenant and id.
    private var builds: [String: [String: Build]] = [:]
    private var running: [String: Int] = [:]
    private let slotFreed = Signal()

    func find(_ id: String, in tenant: String) -> Build? { builds[tenant]?[id] }

    /// Makes room by forgetting the oldest build that has ended, or else one that was never started.
    func add(_ build: Build, in tenant: String) throws {
        builds = builds.mapValues {
            $0.filter { $0.value.phase == .building || $0.value.changedAt + Self.limit > .now }
        }
        if let own = builds[tenant], own.count >= Self.mostBuilds {
            let idle = own.values.filter { $0.phase != .building }.sorted { $0.changedAt < $1.changedAt }
            let abandoned = idle.first { $0.changedAt + .seconds(900) < .now }
            guard let oldest = idle.first(where: { $0.phase != .waiting }) ?? abandoned else {
                throw CoveyError(
                    .exhausted,
                    // harbor waits on these words.
                    "this tenant has the maximum number of concurrent builds on this node, \(Self.mostBuilds)",
                    remedy: "wait for one to end")
            }
            builds[tenant]?[oldest.id] = nil
        }
        builds[tenant, default: [:]][build.id] = build
    }

    /// Does nothing for a build that has been started: clients repeat requests.
    func start(_ id: String, in tenant: String, _ work: @escaping @Sendable () async throws -> Void) {
        guard builds[tenant]?[id]?.phase == .waiting else { return }
        builds[tenant]?[id]?.phase = .building
        // The request has been answered by the time it runs.
        Task {
            await takeSlot(in: tenant)
            do {
                try await withDeadline(Self.limit, "building the template", operation: work)
                end(id, in: tenant, failure: nil)
            } catch { end(id, in: tenant, failure: error) }
            running[tenant, default: 1] -= 1
            slotFreed.notify()
        }
    }

    /// Ends a build whose steps are not valid, so that it takes no room.
    func refuse(_ id: String, in tenant: String, because error: any Error) {
        if builds[tenant]?[id]?.phase == .waiting { end(id, in: tenant, failure: error) }
    }

    private func end(_ id: String, in tenant: String, failure: (any Error)?) {
        builds[tenant]?[id]?.phase = failure == nil ? .ready : .error
        builds[tenant]?[id]?.failure = failure?.oneLine
        builds[tenant]?[id]?.changedAt = .now
    }

    /// The deadlines of the builds ahead bound the wait.
    private func takeSlot(in tenant: String) async {
        if running[tenant, default: 0] >= Self.mostRunning {
            for await _ in slotFreed.subscribe() where running[tenant, default: 0] < Self.mostRunning { break }
        }
        running[tenant, default: 0] += 1
    }
}
