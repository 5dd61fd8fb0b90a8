internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler

/// Carries out the actions of one plan.
struct ServiceActions {
    enum Outcome {
        case done
        /// No other replica may be placed meanwhile, since the scheduler would not see this one.
        case awaitsVolumes
        case awaitsBackup
    }

    let repositories: Repositories
    let node: NodeID
    let index: PlacementIndex?
    let state: ServiceState
    private var service: ReplicatedService { state.service }

    func perform(_ action: ServiceAction) async throws -> Outcome {
        switch action {
        case .create(let slot): return try await create(slot)
        case .makeRoom(let id, let slot):
            let old = state.replicas.filter { $0.metadata.id == id }
            let successor = try await repositories.serviceReplicas.plan(service, slot: slot)
            let missing = try await repositories.missingParts(of: successor.spec, in: service.metadata.tenant)
            if let error = CoveyError(listing: missing) { throw error }
            try await repositories.tenants.checkRoom(
                for: [successor.spec], replacing: old.map(\.spec), in: Tenant(service.metadata.tenant))
            _ = try await place(successor, freeing: old)
            return try await perform(.advance(id, to: .withdrawing))
        case .advance(let id, let step):
            try await change(id) { spec in
                spec.service?.departure = step
                guard step == .stopping else { return }
                spec.wanted = .stopped
                spec.suspends = false
            }
        case .backUp(let id): return try await backUp(id)
        case .schedule(let id, let schedule):
            try await change(id) { $0.backups = schedule }
            let old = state.replicas.first { $0.metadata.id == id }?.spec.backups
            try await repositories.backupRequests.record(for: id) { $0?.follow(schedule, after: old) }
        case .delete(let id):
            let reason: DeletionReason = service.spec.deleting ? .requested : .replaced
            try await change(id) { spec in
                spec.wanted = .stopped
                spec.markDeleted(because: reason)
            }
        case .rollBack(let reason):
            let seen = service.metadata
            try await repositories.services.change(seen, "rollback", requestID: "rollback-\(seen.id)-\(seen.revision)")
            {
                if $0.metadata.generation == seen.generation { try $0.rollBack(because: reason) }
            }
        case .removeService: try await repositories.serviceReplicas.removeService(service.metadata.id)
        }
        return .done
    }

    private func change(_ id: MachineID, _ body: @Sendable (inout MachineSpec) -> Void) async throws {
        _ = try await ifFound { try await repositories.machines.updateSpec(id, change: body) }
    }

    /// A repeat finds the first request.
    private func backUp(_ id: MachineID) async throws -> Outcome {
        guard let machine = state.replicas.first(where: { $0.metadata.id == id }), let schedule = machine.spec.backups
        else { return .done }
        let operation = try await repositories.backupRequests.create(
            BackupRequest(machine: id, store: schedule.store, scheduled: true),
            requestID: "last-backup-\(id)-\(machine.status.runGeneration)")
        return operation.status.state.isFinal ? try await perform(.delete(id)) : .awaitsBackup
    }

    private func create(_ slot: Int) async throws -> Outcome {
        let replica = try await repositories.serviceReplicas.plan(service, slot: slot)
        if try await mustFailOver(replica) {
            try await repositories.serviceReplicas.create(replica, of: service, on: nil)
            return .done
        }
        let target = try await place(replica, freeing: [])
        guard try await provideVolumes(of: replica, on: target.node) else { return .awaitsVolumes }
        try await repositories.serviceReplicas.create(replica, of: service, on: target.preempts ? nil : target.node)
        return .done
    }

    /// Whether its volumes are on a lost node, and it can start from their replicas.
    private func mustFailOver(_ replica: VirtualMachine) async throws -> Bool {
        let spec = replica.spec
        guard spec.replicationInterval != nil, !spec.volumes.isEmpty, spec.volumeIDs.count == spec.volumes.count else {
            return false
        }
        return try await repositories.volumes.lostNode(of: replica, in: repositories.placements.view(from: node)) != nil
    }

    /// Returns whether they are ready.
    private func provideVolumes(of replica: VirtualMachine, on target: NodeID) async throws -> Bool {
        var areReady = true
        for (index, mount) in replica.spec.volumes.enumerated() {
            if let id = mount.volumeID {
                if try await repositories.volumes.get(id).status.state.isAwaited { areReady = false }
                continue
            }
            areReady = false
            _ = try await repositories.volumes.create(
                Tenant(service.metadata.tenant), name: mount.volume,
                labels: [ReplicatedService.label: service.metadata.name],
                spec: VolumeSpec(size: RunSteps.volumeSize), node: target,
                requestID: "replica-\(replica.metadata.id)-\(index)")
        }
        return areReady
    }

    /// Errors: ``ErrorCode/exhausted`` if no node can run it.
    private func place(_ replica: VirtualMachine, freeing freed: [VirtualMachine]) async throws -> (
        node: NodeID, preempts: Bool
    ) {
        let slot = replica.spec.service?.slot
        let outgoing = state.replicas.filter { $0.spec.service?.slot == slot || $0.spec.service?.departure != nil }
        if let index, let snapshot = try await index.snapshot() {
            let asked = try await repositories.serviceReplicas.demand(
                of: replica, outgoing: outgoing, freed: freed, in: snapshot.view)
            var scheduler = outgoing.isEmpty && freed.isEmpty ? snapshot.scheduler : Scheduler(asked.view)
            if case .place(let target) = scheduler.schedule(asked.demand),
                try await index.confirms(target, of: snapshot)
            {
                return (target, false)
            }
        }
        let asked = try await repositories.serviceReplicas.demand(
            of: replica, outgoing: outgoing, freed: freed, in: repositories.placements.view(from: node))
        var scheduler = Scheduler(asked.view)
        switch scheduler.schedule(asked.demand) {
        case .place(let target): return (target, false)
        case .preempt(let target, _): return (target, true)
        case .wait:
            throw CoveyError(.exhausted, "no node can run a new replica (\(scheduler.explain(asked.demand).summary))")
        }
    }
}
