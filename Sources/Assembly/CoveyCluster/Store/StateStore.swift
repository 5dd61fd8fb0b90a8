package import CoveyEtcdStore
package import CoveyModel
package import CoveyRepositories
internal import CoveySystem
package import CoveyTelemetry
package import Logging

/// The store that a daemon was told to use, and that its root's state is kept in.
package struct StateStore: Sendable {
    /// The store.
    package var store: any Store { open.store }
    private let open: OpenStore

    /// How long a daemon waits for an etcd that does not answer, before it ends.
    package static let patience = Duration.seconds(600)

    /// Opens a store. One on etcd that does not answer is waited for.
    ///
    /// - Parameters:
    ///   - address: `etcd://…`; nil is the file in `folder`.
    ///   - member: Where the root's own member is reached.
    ///   - folder: The root's folder for state, whose lock the caller holds.
    ///   - waiting: Told once why it is waited for.
    /// - Throws: ``ErrorCode/conflict`` where the root's state is kept elsewhere, or the store is not whole.
    package static func open(
        _ address: String?, at member: EtcdAddress? = nil, folder: String, logger: Logger,
        waiting: (CoveyError) -> Void = { _ in }
    ) async throws -> StateStore {
        let record = try StoreRecord.load(folder)
        try record?.check(address)
        let open = try await awaited(address, member, folder, logger, waiting)
        do {
            try await open.store.checkUsable()
            let lineage = try await open.store.lineage()
            try record?.check(lineage)
            let found = StoreRecord(store: try StoreRecord.name(of: address), incarnation: lineage.incarnation)
            if found != record { try found.save(folder) }
        } catch {
            try await open.close()
            throw error
        }
        return StateStore(open: open)
    }

    private static func awaited(
        _ address: String?, _ member: EtcdAddress?, _ folder: String, _ logger: Logger,
        _ waiting: (CoveyError) -> Void
    ) async throws -> OpenStore {
        let clock = ContinuousClock()
        let end = clock.now + patience
        var told: ContinuousClock.Instant?
        while true {
            do { return try await OpenStore.open(address, at: member, folder: folder) } catch let error as CoveyError
                where error.code == .unavailable && address != nil && clock.now < end
            {
                if told == nil { waiting(error) }
                if told.map({ $0.duration(to: clock.now) > .seconds(30) }) ?? true {
                    logger.warning(
                        "waiting for the store to become available",
                        metadata: [
                            "error": "\(error)", "seconds left": "\(clock.now.duration(to: end).components.seconds)",
                        ])
                    told = clock.now
                }
                try await clock.sleep(for: .milliseconds(500))
            }
        }
    }

    /// Asks these members of its etcd, and no others.
    func follow(_ endpoints: [EtcdEndpoint]) { open.follow(endpoints) }

    /// Closes it.
    package func close() async throws { try await open.close() }

    /// The health of its etcd members.
    ///
    /// - Parameter own: The name under which other nodes know the member that this one reaches on loopback.
    package func metrics(own: String?) -> [MetricFamily] {
        var up = MetricFamily("covey_etcd_member_up", .gauge, "Whether the etcd member responds to this node.")
        var leader = MetricFamily("covey_etcd_member_leader", .gauge, "Whether the etcd member is the leader.")
        for member in open.members() {
            let name = member.endpoint.hasPrefix("127.") ? own ?? member.endpoint : member.endpoint
            up.add(member.isUp ? 1 : 0, ["member": name])
            leader.add(member.isUp && member.isLeader ? 1 : 0, ["member": name])
        }
        return [up, leader]
    }

    /// What people are to know of it, the first of them where its state is.
    package func conditions(_ now: Timestamp) -> [Condition] {
        var conditions = [
            Condition(
                type: .store, state: .yes, reason: "Open", message: "state is stored in \(open.place())", since: now)
        ]
        if let trouble = open.trouble() {
            let remedy = trouble.error.remedy.map { "; \($0)" } ?? ""
            conditions.append(
                Condition(
                    type: .storeWritable, state: .no, reason: trouble.error.code.rawValue,
                    message: trouble.error.description + remedy, since: now.advanced(by: .zero - trouble.lasting)))
        }
        return conditions
    }
}
