internal import CoveyModel
internal import CoveyRepositories

extension MachineResolution {
    /// The user whose containers the caller's may share a kernel with; nil if they may share none.
    static func kernelOwner(in tenant: Tenant) -> UInt32? {
        Caller.acting.may(Permission(.hostShare, .use), in: tenant) ? HostRights.ofCaller?.uid : nil
    }

    /// Gives a spec's kernel sharing its owner. What is only a container's default is dropped if the caller or the cluster
    /// cannot have it, and what was asked for is refused.
    func settleSharing(of spec: inout MachineSpec, tenant: Tenant) async throws {
        var runtime = spec.runtime ?? RuntimeOptions()
        let targets = runtime.kernelSharing?.targets ?? []
        var plainResolver = runtime.resolver ?? ResolverOptions()
        plainResolver.onLoopback = false
        let isAsked = !targets.isEmpty || !runtime.groups.isEmpty || plainResolver != ResolverOptions()
        guard isAsked || runtime.kernelSharing != nil || spec.shares.contains(where: \.bind) else { return }
        do { try await context.repositories.nodes.require(.sharedKernels) } catch let error as CoveyError
            where error.code == .unsupported && !isAsked
        {
            runtime.kernelSharing = nil
        }
        if let owner = Self.kernelOwner(in: tenant), spec.program != nil {
            runtime.kernelSharing?.owner = owner
        } else {
            runtime.kernelSharing = nil
        }
        spec.runtime = runtime.unlessDefault
        for id in targets.sorted() {
            let target = try await context.repositories.machines.get(tenant, "\(id)")
            guard spec.mayShareKernel(with: target.spec) else {
                throw CoveyError(
                    .denied, "cannot join a namespace of vm \(target.metadata.name): they cannot share a kernel",
                    remedy: "create both containers with this version, as one user of the host; or use a common network"
                )
            }
        }
        guard runtime.kernelSharing?.network == nil || spec.networks.isEmpty else {
            throw CoveyError(
                .invalid, "a VM in another's network namespace has no networks of its own", remedy: "omit them")
        }
    }
}
