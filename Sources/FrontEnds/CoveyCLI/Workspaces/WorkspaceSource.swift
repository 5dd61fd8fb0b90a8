internal import CoveyClient
internal import CoveyModel

/// What a workspace's VM starts from.
enum WorkspaceSource: Hashable, Sendable {
    /// The request's image.
    case image
    case snapshot(String)
    case pool(String)

    /// Errors: ``ErrorCode/invalid`` for options that only a VM from an image can get.
    func check(_ request: MachineRequest) throws(CoveyError) {
        guard self != .image else { return }
        var stated: MachineRequest = request
        stated.runtimeOptions.isolated = false
        stated.files = []
        do throws(CoveyError) {
            try RunMethod.pool.check(stated)
            if !request.files.isEmpty { throw RunMethod.poolRefusal(of: "--file or --user-data") }
        } catch {
            guard case .snapshot = self else { throw error }
            throw error.with(context: "--snapshot takes the same options as --pool")
        }
    }

    func create(_ request: MachineRequest, _ client: CoveyClient, quiet: Bool) async throws -> Mutation<VirtualMachine>
    {
        switch self {
        case .image:
            _ = try await MissingImage(name: request.image, quiet: quiet).fetch(client)
            return try await MissingKernel(request: request, quiet: quiet).createMachine(client)
        case .snapshot(let name):
            let snapshot: Snapshot = try await client.snapshots.get(name)
            let claim: PoolClaim = try Self.claim(request, from: snapshot)
            return try await client.snapshots.restore("\(snapshot.metadata.id)", as: request.name, claim)
        case .pool(let name):
            let pool: Pool = try await client.pools.get(name)
            let snapshot: Snapshot = try await client.snapshots.get("\(pool.spec.snapshot)")
            let claim: PoolClaim = try Self.claim(request, from: snapshot)
            return try await client.pools.take(from: name, as: request.name, claim)
        }
    }

    /// Waits until the VM runs commands, and has the egress policy of its request.
    func finish(
        _ made: Mutation<VirtualMachine>, _ request: MachineRequest, _ client: CoveyClient, limit: Duration?,
        quiet: Bool
    ) async throws {
        guard self != .image else {
            return try await CreateWait(goal: .ready, limit: limit, quiet: quiet).wait(client, made)
        }
        try await client.finishShowing(made.operation, quiet: quiet, limit: limit)
        guard request.egress == nil, made.subject.spec.egress != nil else { return }
        var change: MachineChange = MachineChange()
        change.egress = .inherited
        _ = try await client.machines.update("\(made.subject.metadata.id)", change)
    }

    /// Isolates the VM, and replaces the snapshot's secrets and egress policy by the request's.
    static func claim(_ request: MachineRequest, over inherited: MachineSpec) -> PoolClaim {
        var claim: PoolClaim = PoolClaim()
        claim.isolated = true
        claim.labels = request.labels
        claim.environment = request.environment
        claim.ttl = request.ttl
        claim.secrets.added = request.runtimeOptions.secrets
        claim.secrets.removed = inherited.secrets.map(\.target)
        if !inherited.headerRules.isEmpty { claim.secrets.headers = [] }
        claim.egress = request.egress
        // A claim cannot remove a policy, so the VM is closed until it is given that of its networks.
        if request.egress == nil, inherited.egress != nil { claim.egress = .closed }
        return claim
    }

    private static func claim(_ request: MachineRequest, from snapshot: Snapshot) throws(CoveyError) -> PoolClaim {
        try snapshot.requireNoVolumes(for: "a workspace")
        guard snapshot.spec.content.runtime?.reachesHost != true else {
            throw CoveyError(
                .unsupported, "snapshot \(snapshot.metadata.name) has access to the host, which a workspace must not",
                remedy: "take a snapshot of a VM without that access")
        }
        return claim(request, over: snapshot.spec.content)
    }
}
