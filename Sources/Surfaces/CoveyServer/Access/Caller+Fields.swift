internal import CoveyModel
internal import CoveyRepositories

/// The permissions that a call needs for what its request says, beyond those of its method.
extension Caller {
    func check(creating spec: MachineSpec, in tenant: Tenant) throws(CoveyError) {
        for needed in spec.creationPermissions {
            try require(needed.permission, in: tenant, for: needed.option, remedy: needed.remedy)
        }
    }

    func check(_ request: MachineRequest, in tenant: Tenant) throws(CoveyError) {
        var spec = MachineSpec(request, cpus: 1, memory: ByteCount(0), accel: .auto)
        // No permission lets a remote caller share a directory; MachineResolution says so.
        spec.shares = []
        spec.runtime?.kernelSharing = nil
        if request.removeWhenStopped, request.volumes.contains(where: \.anonymous) {
            try require(Permission(.volume, .delete), in: tenant, for: "an anonymous volume")
        }
        try check(creating: spec, in: tenant)
    }

    func check(_ change: MachineChange, in tenant: Tenant) throws(CoveyError) {
        var added = MachineSpec(image: "")
        (added.ports, added.volumes, added.networks) = (change.publish, change.attach, change.networks ?? [])
        added.clusterPorts = change.clusterPorts
        if let driver = change.driver { added.setDriver(driver) }
        try check(creating: added, in: tenant)
        if !change.detach.isEmpty { try require(Permission(.volume, .use), in: tenant, for: "detaching a volume") }
        if change.life.expiry != nil || change.life.onExpiry != nil { try checkExpiryChange(in: tenant) }
    }

    func checkExpiryChange(in tenant: Tenant) throws(CoveyError) {
        try require(Permission(.vm, .delete), in: tenant, for: "changing the expiry")
    }

    func check(_ request: NetworkRequest, in tenant: Tenant) throws(CoveyError) {
        var change = NetworkChange()
        (change.isolated, change.reachesHost) = (request.isolated, request.reachesHost)
        try check(change, in: tenant)
        guard request.block != nil || ![.none, .auto].contains(request.block6) else { return }
        try require(
            Permission(.hostNetwork, .use), in: tenant, for: "a chosen address block",
            remedy: "omit --block and --block6")
    }

    func check(_ change: NetworkChange, in tenant: Tenant) throws(CoveyError) {
        guard change.isolated == false || change.reachesHost == true else { return }
        try require(
            Permission(.hostNetwork, .use), in: tenant, for: "a network that reaches the host or other networks")
    }

    func check(_ entry: CatalogReference, in tenant: Tenant) throws(CoveyError) {
        guard entry.insecure else { return }
        try require(
            Permission(.hostBuild, .use), in: tenant, for: "a catalog without a signature", remedy: "omit --insecure")
    }

    /// Cancelling a creation deletes what was created.
    func check(cancelling operation: Operation, in tenant: Tenant) throws(CoveyError) {
        let permission: Permission =
            switch operation.spec.kind {
            case .createMachine, .cloneMachine, .forkMachine, .forkStack, .deleteMachine: .init(.vm, .delete)
            case .startMachine, .stopMachine, .killMachine, .restartMachine, .pauseMachine, .resumeMachine,
                .suspendMachine, .migrateMachine:
                .init(.vm, .change)
            case .buildImage, .deleteImage: .init(.image, .delete)
            case .importKernel, .deleteKernel: .init(.kernel, .delete)
            case .createVolume, .deleteVolume: .init(.volume, .delete)
            case .backUpMachine, .backUpStack: .init(.backup, .create)
            case .resizeVolume: .init(.volume, .change)
            case .snapshotMachine, .deleteSnapshot: .init(.snapshot, .delete)
            }
        try require(permission, in: tenant, for: "cancelling this operation")
    }
}

extension ServiceContext {
    /// The addresses that the caller may have the daemon connect to; nil is all.
    func reach(in tenant: Tenant) async throws -> AddressPolicy? {
        guard !Caller.acting.may(Permission(.hostNetwork, .use), in: tenant) else { return nil }
        return try await repositories.tenants.policies(of: "\(tenant)")["\(tenant)"] ?? AddressPolicy()
    }
}
