internal import CoveyModel
internal import CoveyRepositories

/// Puts a new VM in the place of an old one, with all of its options that a patch does not change.
struct MachineReplacement: Sendable {
    /// Covers the stop, and the last round of a replica.
    private static let deletionLimit = Duration.seconds(900)

    /// As it will be, but for its id.
    let successor: VirtualMachine
    private let old: VirtualMachine
    private let ttl: Duration?
    private let routing: MachineRouting
    private let context: ServiceContext
    private let tenant: Tenant
    private let requestID: String
    private var repositories: Repositories { context.repositories }

    init(of old: VirtualMachine, _ patch: MachinePatch, _ context: ServiceContext, requestID: String, dryRun: Bool)
        async throws
    {
        self.old = old
        self.context = context
        self.requestID = requestID
        tenant = try Tenant(old.metadata.tenant)
        var resolution = MachineResolution(context, dryRun: dryRun)
        resolution.requiresSecrets = false
        let (request, base) = try await resolution.request(for: old, patch, tenant: tenant, requestID: requestID)
        try Caller.acting.check(request, in: tenant)
        var routing = try await MachineRouting(context, request)
        var spec = try await resolution.resolve(request, routing, tenant: tenant, requestID: requestID)
        try await routing.narrow(for: spec, labels: request.labels, in: tenant)
        routing.pin(&spec)
        try await routing.checkVolumes(of: spec)
        try spec.keep(base, despite: patch, on: routing.boundAtOnce == nil ? old.status.node : nil)
        try await context.validation(on: routing.target).check(spec)
        spec.backups = old.spec.backups
        spec.snapshots = old.spec.snapshots
        var metadata = old.metadata
        metadata.id = context.ids.next(VirtualMachine.self)
        metadata.labels = request.labels
        successor = VirtualMachine(metadata: metadata, spec: spec, status: MachineStatus())
        let remaining: Duration? = old.spec.expiresAt.map { max($0.since(context.repositories.now()), .seconds(1)) }
        ttl = patch.sets(.ttl) ? request.ttl : remaining
        self.routing = routing
    }

    /// Errors: all that would keep the successor from starting.
    func check() async throws {
        var preflight = Preflight(context, tenant: tenant)
        try await preflight.checkParts(of: successor.spec)
        if let node = old.status.node, try await !context.silent(among: [node]).isEmpty {
            preflight.add([
                CoveyError(
                    .conflict, "the node of vm \(old.metadata.name) sends no heartbeats",
                    remedy: "wait for it, or remove it: see covey cluster status")
            ])
        }
        try preflight.conclude()
        try await preflight.checkClaims(of: successor.spec, after: [old], on: routing.boundAtOnce)
        try await preflight.attempt {
            try await repositories.tenants.checkRoom(for: [successor.spec], replacing: [old.spec], in: tenant)
        }
        try await preflight.attempt { [preflight] in
            guard routing.boundAtOnce == nil else { return }
            try await preflight.requireCapacity(
                for: successor, outgoing: [], freed: [old], remedy: "add capacity, or ask for less")
        }
        try preflight.conclude()
    }

    /// Once the old VM is marked as deleted, the controllers finish what this call leaves undone.
    func carryOut() async throws -> (machine: VirtualMachine, operation: Operation) {
        let spec = try await MachineClaims(context: context)
            .settled(successor.spec, in: tenant, on: routing.target, dryRun: false)
        let stored = Successor(
            of: old, labels: successor.metadata.labels, spec: spec, node: routing.boundAtOnce, ttl: ttl,
            requestID: requestID)
        let revision = Revision(old.metadata.revision)
        let expected = try await context.resume(old, toEnd: .replaced, at: revision) ?? revision
        if let deletion = try await repositories.successors.begin(stored, expected: expected) {
            try await context.finish(deletion, within: Self.deletionLimit + old.spec.stopTimeout)
        }
        let (machine, operation) = try await repositories.successors.create(stored)
        return (machine.status.node == nil ? try await routing.decided(machine) : machine, operation)
    }
}
