internal import CoveyClient
internal import CoveyModel

/// Shows the progress of a change of a service, and reports how it has ended.
struct ServiceWait: Sendable {
    /// It polls, so that it continues through a restart of the daemon and an election in the store.
    private static let pause = Duration.milliseconds(300)

    let client: CoveyClient
    let quiet: Bool
    var limit: Duration?

    /// Says what a new version means for the service's clients.
    func announce(_ service: ReplicatedService) {
        guard !quiet, !service.isRolledOut else { return }
        let name = service.metadata.name
        let template = service.spec.current.machine
        if let obstacle = service.spec.templates.lazy.compactMap(\.obstacleToOverlap).first {
            Standard.error("note: each replica of \(name) stops before its successor starts, since \(obstacle)\n")
        }
        if template.readyProbe == nil, let port = template.clusterPorts.first(where: { $0.transport == .tcp }) {
            Standard.error(
                "note: without --ready tcp:\(port.guestPort), a replica may get connections before it listens\n")
        }
    }

    /// Returns the service once it runs as asked, or as it was last seen if it was deleted.
    @discardableResult
    func wait(for asked: ReplicatedService) async throws -> ReplicatedService {
        let name = asked.metadata.name
        let start = ContinuousClock.now
        var lastChange = start
        var shown = ""
        while let service = try await read(asked) {
            if service.status.observedGeneration == service.metadata.generation {
                let line = Self.line(service)
                if line != shown {
                    if !quiet { Standard.error(line) }
                    shown = line
                    lastChange = .now
                }
                if try Self.isFinished(service, asked: asked) { return service }
            }
            guard .now - start < limit ?? .seconds(Int32.max), .now - lastChange < service.longestStep else {
                throw CoveyError(
                    .deadline, "service \(name) is still \(service.status.phase.rawValue)",
                    remedy: "it continues in the background; see covey service ls")
            }
            try await Task.sleep(for: Self.pause)
        }
        guard asked.spec.deleting else { throw CoveyError(.notFound, "service \(name) was deleted") }
        return asked
    }

    private func read(_ service: ReplicatedService) async throws -> ReplicatedService? {
        try await client.reconnecting(includingStore: true) {
            try await ifFound { try await client.services.get("\(service.metadata.id)") }
        }
    }

    private static func line(_ service: ReplicatedService) -> String {
        let status = service.status
        let counts =
            "\(status.ready)/\(service.spec.replicas) ready, \(status.updated) on version \(service.spec.current.number)"
        return
            "\(service.metadata.name): \(status.phase.rawValue), \(counts)\(status.message.map { "; \($0)" } ?? "")\n"
    }

    private static func isFinished(_ service: ReplicatedService, asked: ReplicatedService) throws(CoveyError) -> Bool {
        let name = service.metadata.name
        guard [.running, .stalled].contains(service.status.phase) else { return false }
        if service.spec.current.number != asked.spec.current.number {
            guard let failure = service.spec.failure else {
                throw CoveyError(
                    .conflict, "another command has changed the version of service \(name)",
                    remedy: "see the current one: covey service inspect \(name)")
            }
            throw CoveyError(
                .failure, "service \(name): \(failure)",
                remedy: "covey service logs -f \(name) shows a new replica's output")
        }
        guard service.status.phase == .stalled else { return true }
        throw CoveyError(
            .failure, "service \(name) makes no progress: \(service.status.message ?? "unknown reason")",
            remedy: "it keeps trying; see covey service logs \(name), and then update or remove it")
    }
}

extension ReplicatedService {
    /// The longest time without a change of its status. A VM's disks are replicated or backed up in one step.
    fileprivate var longestStep: Duration {
        let copiesDisks = spec.backups != nil || spec.templates.contains { $0.replicationInterval != nil }
        return spec.replacementLimit + (copiesDisks ? .seconds(3600) : .zero)
    }
}
