internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

extension ServiceContext {
    /// Checks the secrets and HTTP rules that a call gives a VM, and records each secret in the audit log.
    ///
    /// - Parameter mustExist: False for a copy or a restore, which a deleted secret must not prevent.
    func grantSecrets(of spec: MachineSpec, in tenant: Tenant, mustExist: Bool = true, dryRun: Bool = false)
        async throws
    {
        try await checkSupported(spec.egress)
        guard !spec.secrets.isEmpty || !spec.headerRules.isEmpty else { return }
        try spec.checkSecrets()
        try await repositories.nodes.require(.secrets)
        for name in spec.secretNames {
            try Caller.acting.require(Permission(.secret, .use), in: tenant, for: "secret \(name)")
            if mustExist { _ = try await repositories.secrets.id(of: name, in: "\(tenant)") }
        }
        for name in spec.secretNames where !dryRun { await AuditedCall.current?.noteUse(ofSecret: name) }
    }

    /// The same for what a claim adds to a snapshot.
    func grantSecrets(of claim: PoolClaim, in tenant: Tenant) async throws {
        var added = MachineSpec(image: "")
        claim.apply(to: &added)
        try await grantSecrets(of: added, in: tenant)
    }

    /// The same for what a change adds to a VM.
    func grantSecrets(of change: MachineChange, in tenant: Tenant, dryRun: Bool) async throws {
        var added = MachineSpec(image: "")
        change.assignValues(to: &added)
        if case .policy(let policy) = change.egress { added.egress = policy }
        try await grantSecrets(of: added, in: tenant, dryRun: dryRun)
    }

    /// An older node could not read a record with a rule for HTTP requests, or with denied addresses.
    func checkSupported(_ policy: EgressPolicy?) async throws {
        if case .except = policy { try await repositories.nodes.require(.egressExceptions) }
        if policy?.rules.contains(where: { $0.http != nil }) == true { try await repositories.nodes.require(.secrets) }
    }

    /// Waits until this node has applied a change of a VM, or of a secret (nil). Other nodes follow their watches.
    func applySecrets(to machine: VirtualMachine?) async throws {
        do { try await gateway.applySecrets(on: settings.node, to: machine) } catch {
            throw CoveyError(
                .failure, "the change is stored, but not in effect yet",
                remedy: CoveyError.wrapping(error).remedy ?? "the node keeps trying; see covey doctor", cause: error)
        }
    }
}
