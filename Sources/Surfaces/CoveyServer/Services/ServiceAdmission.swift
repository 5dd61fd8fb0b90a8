internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler

/// Refuses a service, or an update of it, that could not be carried out.
struct ServiceAdmission {
    let context: ServiceContext
    let tenant: Tenant
    private var repositories: Repositories { context.repositories }

    /// - Parameter old: Nil for a new service.
    func check(_ service: ReplicatedService, after old: ReplicatedService?) async throws {
        let template = service.spec.current.machine
        let count = service.spec.replicas
        try template.checkTemplate(replicas: count)
        let isNewVersion = service.spec.current != old?.spec.current
        guard count > 0, isNewVersion || count > old?.spec.replicas ?? 0 else { return }
        try await checkVolumes(of: service)
        try await checkClusterPorts(of: service)
        let existing = try await repositories.serviceReplicas.list(of: service.metadata.id)
        try await repositories.tenants.checkRoom(
            for: Array(repeating: template, count: count), replacing: existing.map(\.spec), in: tenant)
        let serving = existing.filter {
            $0.takesConnections && $0.spec.service.map { $0.departure == nil && $0.slot <= count } == true
        }
        guard isNewVersion, let first = serving.min(by: { $0.spec.service?.slot ?? 0 < $1.spec.service?.slot ?? 0 })
        else { return }
        let overlaps = template.obstacleToOverlap == nil && first.spec.obstacleToOverlap == nil
        do {
            // The most is in use at the first or the last replacement.
            let peaks = [
                serving.prefix(count).map(\.spec) + [template], Array(repeating: template, count: count) + [first.spec],
            ]
            for peak in peaks where overlaps {
                try await repositories.tenants.checkRoom(for: peak, replacing: existing.map(\.spec), in: tenant)
            }
            let freed = existing.filter { !serving.contains($0) } + (overlaps ? [] : [first])
            try await checkCapacity(of: service, replacing: first, freeing: freed)
        } catch let error as CoveyError where error.code == .exhausted {
            throw error.with(context: "the update needs room for \(overlaps ? "one more replica" : "a new replica")")
        }
    }

    private func checkVolumes(of service: ReplicatedService) async throws {
        let others = try await repositories.services.list(tenant).items.filter { $0.metadata.id != service.metadata.id }
        for name in service.ownVolumes {
            try Names.check(name, kind: "volume")
            if let other = others.first(where: { ($0.ownVolumes + $0.status.volumes).contains(name) }) {
                throw CoveyError(
                    .conflict, "volume \(name) belongs to service \(other.metadata.name)", remedy: "choose another name"
                )
            }
            if let volume = try await ifFound({ try await repositories.volumes.get(tenant, name) }) {
                try await context.checkUse(of: volume, writes: true, in: tenant)
            } else {
                try Caller.acting.require(Permission(.volume, .create), in: tenant, for: "volume \(name)")
            }
        }
    }

    private func checkClusterPorts(of service: ReplicatedService) async throws {
        var trial = service.replica(context.ids.next(VirtualMachine.self), slot: 1)
        trial.spec.volumes = []
        _ = try await repositories.machines.plan(tenant, name: trial.metadata.name, spec: trial.spec, node: nil)
    }

    private func checkCapacity(
        of service: ReplicatedService, replacing old: VirtualMachine, freeing freed: [VirtualMachine]
    ) async throws {
        let replicas = repositories.serviceReplicas
        let asked = try await replicas.demand(
            of: replicas.plan(service, slot: old.spec.service?.slot ?? 1), outgoing: [old], freed: freed,
            in: repositories.placements.view(from: context.settings.node))
        var scheduler = Scheduler(asked.view)
        guard scheduler.schedule(asked.demand) == .wait else { return }
        throw CoveyError(
            .exhausted, "no node can run it (\(scheduler.explain(asked.demand).summary))",
            remedy: "add capacity, or lower --replicas in the same command", retryable: false)
    }
}
