internal import CoveyModel
internal import CoveyRepositories

/// Refuses a service, an update or a rollback that could not be carried out.
struct ServiceAdmission {
    let context: ServiceContext
    let tenant: Tenant
    private var repositories: Repositories { context.repositories }

    /// - Parameters:
    ///   - old: Nil for a new service.
    ///   - checksQuota: False if the caller adds it up with other changes.
    func check(_ service: ReplicatedService, after old: ReplicatedService?, checksQuota: Bool = true) async throws {
        let template = service.spec.current.machine
        let count = service.spec.replicas
        try template.checkTemplate(replicas: count)
        let isNewVersion = service.spec.current != old?.spec.current
        var preflight = Preflight(context, tenant: tenant)
        guard count > 0, isNewVersion || count > old?.spec.replicas ?? 0 else {
            var parts = template
            parts.volumes = []
            if isNewVersion { try await preflight.checkParts(of: parts) }
            return try preflight.conclude()
        }
        let existing = try await repositories.serviceReplicas.list(of: service.metadata.id)
        try await preflight.attempt { try await checkVolumes(of: service) }
        var successors: [VirtualMachine] = []
        // Only slots with volumes differ from each other.
        for slot in 1...(template.volumes.isEmpty ? 1 : count) {
            let (successor, lost) = try await repositories.serviceReplicas.survey(service, slot: slot)
            successors.append(successor)
            // More replicas stop none, and wait for what they lack.
            guard isNewVersion else { continue }
            preflight.add(lost)
            try await preflight.checkParts(of: successor.spec)
        }
        try preflight.conclude()
        for var spec in successors.map(\.spec) {
            if !isNewVersion { spec.volumes = [] }
            try await preflight.checkClaims(of: spec, after: existing, on: nil)
        }
        try await preflight.attempt {
            guard checksQuota else { return }
            try await repositories.tenants.checkRoom(
                for: Array(repeating: template, count: count), replacing: existing.map(\.spec), in: tenant)
        }
        try preflight.conclude()
        if isNewVersion { try await checkRollout(of: service, replacing: existing, preflight) }
    }

    private func checkRollout(
        of service: ReplicatedService, replacing existing: [VirtualMachine], _ preflight: Preflight
    ) async throws {
        let template = service.spec.current.machine
        let count = service.spec.replicas
        let serving = existing.filter {
            $0.takesConnections && $0.spec.service.map { $0.departure == nil && $0.slot <= count } == true
        }
        let outdated = serving.filter { $0.spec.service?.version != service.spec.current.number }
        guard let first = outdated.min(by: { $0.spec.service?.slot ?? 0 < $1.spec.service?.slot ?? 0 }) else { return }
        let overlaps = template.obstacleToOverlap == nil && first.spec.obstacleToOverlap == nil
        do {
            // The most is in use at the first or the last replacement.
            let peaks = [
                serving.prefix(count).map(\.spec) + [template], Array(repeating: template, count: count) + [first.spec],
            ]
            for peak in peaks where overlaps {
                try await repositories.tenants.checkRoom(for: peak, replacing: existing.map(\.spec), in: tenant)
            }
            try await preflight.requireCapacity(
                for: repositories.serviceReplicas.plan(service, slot: first.spec.service?.slot ?? 1), outgoing: [first],
                freed: existing.filter { !serving.contains($0) } + (overlaps ? [] : [first]),
                remedy: "add capacity, or lower --replicas in the same command")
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
}
