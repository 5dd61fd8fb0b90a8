internal import CoveyModel
internal import CoveyStore

/// The permissions that a call needs for what its request says, beyond those of its method.
extension Caller {
    func check(_ request: MachineRequest, in tenant: Tenant) throws(CoveyError) {
        try check(ports: request.ports, volumes: request.volumes, networks: request.networks, in: tenant)
        if let driver = request.driver, driver != .qemu {
            try require(
                Permission(.hostDriver, .use), in: tenant, for: "driver \(driver.rawValue)", remedy: "omit --driver")
        }
    }

    func check(_ change: MachineChange, in tenant: Tenant) throws(CoveyError) {
        try check(ports: change.publish, volumes: change.attach, networks: change.networks, in: tenant)
        if !change.detach.isEmpty { try require(Permission(.volume, .use), in: tenant, for: "detaching a volume") }
        if change.life.expiry != nil { try require(Permission(.vm, .delete), in: tenant, for: "changing the expiry") }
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
            case .createMachine, .cloneMachine, .forkMachine, .deleteMachine: .init(.vm, .delete)
            case .startMachine, .stopMachine, .killMachine, .restartMachine, .pauseMachine, .resumeMachine,
                .suspendMachine, .migrateMachine:
                .init(.vm, .change)
            case .buildImage, .deleteImage: .init(.image, .delete)
            case .importKernel, .deleteKernel: .init(.kernel, .delete)
            case .createVolume, .deleteVolume: .init(.volume, .delete)
            case .resizeVolume: .init(.volume, .change)
            case .snapshotMachine, .deleteSnapshot: .init(.snapshot, .delete)
            }
        try require(permission, in: tenant, for: "cancelling this operation")
    }

    private func check(
        ports: [PublishedPort], volumes: [VolumeMount], networks: [NetworkAttachment]?, in tenant: Tenant
    ) throws(CoveyError) {
        let free = Permission.tenantPorts
        if let port = ports.first(where: { !free.contains($0.hostPort) }) {
            try require(
                Permission(.hostPort, .use), in: tenant, for: "host port \(port.hostPort)",
                remedy: "publish a port from \(free.lowerBound) to \(free.upperBound)")
        }
        if !volumes.isEmpty { try require(Permission(.volume, .use), in: tenant, for: "attaching a volume") }
        if networks?.contains(where: { $0.network != Networks.defaultName }) == true {
            try require(Permission(.network, .use), in: tenant, for: "joining a network")
        }
    }
}

extension ServiceContext {
    /// A VM by the names in a request. A call that uses a VM also uses the directories that it shares.
    func machine(_ tenant: String, _ name: String) async throws -> VirtualMachine {
        guard !name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a VM") }
        let tenant = try Tenant(named: tenant)
        let machine = try await repositories.machines.get(tenant, name)
        if !machine.spec.shares.isEmpty, MethodRule.current?.permissions.contains(Permission(.vm, .use)) == true {
            try Caller.acting.require(
                Permission(.hostShare, .use), in: tenant, for: "a VM with a directory of the host")
        }
        return machine
    }

    /// The addresses that the caller may have the daemon connect to; nil is all.
    func reach(in tenant: Tenant) async throws -> AddressPolicy? {
        guard !Caller.acting.may(Permission(.hostNetwork, .use), in: tenant) else { return nil }
        return try await repositories.tenants.policies(of: "\(tenant)")["\(tenant)"] ?? AddressPolicy()
    }
}
