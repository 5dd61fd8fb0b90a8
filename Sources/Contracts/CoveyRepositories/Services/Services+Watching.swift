package import CoveyModel

/// Something that may require a step for a service.
package enum ServiceTrigger: Hashable, Sendable {
    case service(ServiceID)
    case machine(MachineID)
    /// A node has fallen silent, or has returned.
    case presence
}

extension Services {
    /// The ids of all services.
    package func ids() async throws -> (ids: [ServiceID], revision: Revision) {
        let listing = try await core.store.list(KeySpace.owners(.service))
        return (listing.entries.compactMap { ServiceID(KeySpace.last($0.key)) }, listing.revision)
    }

    /// Waits until a service is created or removed after a revision, or until a time.
    package func waitForChange(after revision: Revision, until time: Duration, clock: StoreClock) async throws {
        try await core.store.changed(KeySpace.owners(.service), after: revision, until: time, clock: clock)
    }

    /// Reports what changes after a revision, without decoding it. Returns if changes were missed.
    package func follow(after revision: Revision, _ report: @escaping @Sendable (ServiceTrigger) -> Void) async throws {
        let sources: [(StoreKey, @Sendable (StoreKey) -> ServiceTrigger?)] = [
            (
                KeySpace.resources(.service, nil),
                { KeySpace.resource($0, ReplicatedService.self).flatMap { $0.isSpec ? .service($0.id) : nil } }
            ),
            (KeySpace.resources(.machine, nil), { KeySpace.resource($0, VirtualMachine.self).map { .machine($0.id) } }),
            (KeySpace.withdrawals, { KeySpace.withdrawnMachine($0).map { .machine($0) } }),
            (KeySpace.presences, { _ in .presence }),
        ]
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (prefix, trigger) in sources {
                group.addTask {
                    let responses = try await core.store.watch(prefix, from: revision.next).makeAsyncIterator()
                    while case .changes(let batch)? = try await responses.next() {
                        batch.events.compactMap { trigger($0.key) }.forEach(report)
                    }
                }
            }
            defer { group.cancelAll() }
            try await group.next()
        }
    }
}
