internal import CoveyModel
internal import CoveyRepositories

extension MachineResolution {
    /// The request for an existing VM with a patch, and the spec whose names ``MachineSpec/keepNames(of:)`` puts back.
    /// It has no shares unless the patch sets them: the present ones keep their node and their owner's rights.
    func request(for old: VirtualMachine, _ patch: MachinePatch, tenant: Tenant, requestID: String) async throws
        -> (request: MachineRequest, base: MachineSpec)
    {
        var machine = old
        if let name = patch.image { try await setImage(name, of: &machine.spec, tenant: tenant, requestID: requestID) }
        var request = MachineRequest(repeating: machine)
        request.shares = []
        try patch.apply(to: &request, image: try await image(of: machine.spec)?.status.configuration)
        return (request, machine.spec)
    }

    /// What a spec has from its old image, it gets from the new one.
    func setImage(_ name: String, of spec: inout MachineSpec, tenant: Tenant, requestID: String) async throws {
        let former: Image? = try await self.image(of: spec)
        let old = former?.status.configuration ?? ImageConfiguration()
        let image = try await image(named: name, tenant: tenant, requestID: requestID)
        guard image.status.state == .ready || image.spec.source == .builtIn else {
            throw CoveyError(
                .conflict, "image \(name) is \(image.status.state.rawValue)", remedy: "try again when it is ready")
        }
        let new = image.status.configuration
        spec.image = name
        spec.imageID = image.metadata.id
        let formerKernel: String = former?.spec.kernel ?? KernelChoice.defaultName
        let newKernel: String = image.spec.kernel ?? KernelChoice.defaultName
        let ownKernel: String? = spec.nextKernel?.name ?? spec.kernel
        if newKernel != formerKernel, ownKernel == nil || ownKernel == formerKernel {
            let choice: KernelChoice = try await kernel(named: newKernel, tenant: tenant)
            spec.kernel = nil
            spec.nextKernel = nil
            spec.kernelID = choice.id
        }
        if let size = image.status.size { spec.fitRootDisk(to: size) }
        if spec.health == old.healthCheck.map({ HealthCheck($0) }) {
            spec.health = new.healthCheck.map { HealthCheck($0) }
        }
        if let words = spec.program?.arguments, !old.entrypoint.isEmpty, words.starts(with: old.entrypoint) {
            spec.program?.arguments = new.entrypoint + words.dropFirst(old.entrypoint.count)
        }
    }

    func image(of spec: MachineSpec) async throws -> Image? {
        guard let id = spec.imageID else { return nil }
        return try await ifFound { try await context.repositories.images.get(id) }
    }
}

extension MachineSpec {
    /// Completes a spec that was resolved from ``MachineResolution/request(for:_:tenant:requestID:)``.
    mutating func keep(_ base: MachineSpec, despite patch: MachinePatch, on node: NodeID?) throws(CoveyError) {
        keepNames(of: base)
        guard !patch.sets(.shares), !base.shares.isEmpty else { return }
        guard placement?.node == base.placement?.node else {
            throw CoveyError(
                .invalid, "its shared directories keep it on its node", remedy: "declare the shares on the other node")
        }
        shares = base.shares
        var pinned = placement ?? Placement()
        pinned.nodeID = base.placement?.nodeID ?? node
        placement = pinned.unlessDefault
    }
}
