internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import GRPCCore
internal import Logging

/// Runs the scheduled drills of the stacks that have most of their VMs on this node, one at a time.
struct DrillScheduler: Sendable {
    /// The wall clock may jump, and VMs may move.
    private static let longestWait: Duration = .seconds(60)
    /// How often it looks without any drill, since an old etcd may lose an event.
    private static let resync: Duration = .seconds(300)

    let context: ServiceContext
    let clock: StoreClock
    let logger: Logger
    private var repositories: Repositories { context.repositories }

    /// Runs until it is cancelled.
    func run() async throws {
        while true {
            do { try await step() } catch {
                try Task.checkCancellation()
                logger.debug("cannot look for due drills", metadata: ["error": "\(error)"])
                try await clock.sleep(clock.elapsed() + Self.longestWait)
            }
        }
    }

    private func step() async throws {
        let listing: Listing<StackRecord> = try await repositories.stacks.list()
        var wait: Duration = try await sweep(beside: listing.items) ? Self.longestWait : Self.resync
        for record in listing.items {
            guard let due = record.nextDrill(at: repositories.now())?.since(repositories.now()) else { continue }
            wait = min(wait, due > .zero ? due : Self.longestWait, Self.longestWait)
            guard due <= .zero, try await drill(record) else { continue }
            // The other records may have changed meanwhile.
            return
        }
        try await repositories.stacks.waitForChange(
            after: listing.revision, until: clock.elapsed() + wait, clock: clock)
    }

    /// Removes the directories of drills that an earlier daemon began. Returns whether some are still in use.
    private func sweep(beside records: [StackRecord]) async throws -> Bool {
        let gateway: any BackupGateway = try await context.gateway.backups(on: context.settings.node)
        let used: Set<String> = Set(records.filter { $0.spec.fork?.isDrill == true }.map(\.metadata.name))
        try await gateway.removeDrillDirectories { [drills = context.drills] name in
            !used.contains(name) && !drills.use { $0.contains(name) }
        }
        return !used.isEmpty
    }

    /// Returns whether it was this node's turn.
    private func drill(_ record: StackRecord) async throws -> Bool {
        let tenant: Tenant = try Tenant(record.metadata.tenant)
        let members: StackMembers = try await repositories.stacks.members(tenant, record.metadata.name)
        let present: Set<NodeID> = try await repositories.nodes.present().union([context.settings.node])
        guard let schedule = record.spec.backups, !members.isEmpty,
            members.leader(among: present) ?? present.min() == context.settings.node
        else { return false }
        let result: Result<BackupID, CoveyError>
        do {
            result = .success(
                try await Caller.$current.withValue(Self.caller(drilling: members, in: tenant)) {
                    try await drillNewest(of: record, schedule, in: tenant)
                })
        } catch {
            try Task.checkCancellation()
            result = .failure(.wrapping(error))
        }
        try await repositories.stacks.note(result, ofDrillOf: record)
        return true
    }

    private func drillNewest(of record: StackRecord, _ schedule: BackupSchedule, in tenant: Tenant) async throws
        -> BackupID
    {
        let catalog: BackupCatalog = try await BackupCatalog(context, tenant: "\(tenant)")
        return try await withServerContextRPCCancellationHandle { cancellation in
            let call: ServerContext = ServerContext(
                descriptor: MethodDescriptor(fullyQualifiedService: "covey.v1.Backups", method: "Verify"),
                remotePeer: "", localPeer: "", cancellation: cancellation)
            return try await BackupCatalog.repeatingIfDeleted {
                let found: BackupCatalog.Found = try await catalog.newest(
                    ofStack: record.metadata.name, at: nil, in: schedule.store, preferring: record.spec.series)
                try await StackDrill(catalog: catalog, call: call, check: schedule.drill?.check).run(found)
                return found.stored.backup.id
            }
        }
    }

    /// Whoever controls the store writes the manifest, so a drill gets no more of the host than the stack has.
    private static func caller(drilling members: StackMembers, in tenant: Tenant) -> Caller {
        let kinds: [Permission.Kind] = Permission.Kind.workloads.filter { $0 != .secret }
        var rights: Rights = Rights()
        rights.home = tenant
        rights.permissions[tenant] = Set(
            kinds.flatMap { kind in kind.verbs.map { Permission(kind, $0) } }
                + members.specs.flatMap(\.creationPermissions).map(\.permission))
        return Caller("drill:\(tenant)/\(members.name)", rights: rights)
    }
}
