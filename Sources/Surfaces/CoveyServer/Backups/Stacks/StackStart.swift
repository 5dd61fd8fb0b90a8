internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import GRPCCore

/// Starts a restored stack in order, and then lets its schedule continue.
struct StackStart: Sendable {
    let plan: StackRestorePlan
    let call: ServerContext

    private var context: ServiceContext { plan.context }
    private var tenant: Tenant { plan.tenant }
    private var repositories: Repositories { context.repositories }

    func run() async throws {
        do { try await startMembers() } catch let error as CoveyError where error.code != .cancelled {
            var failure = error.with(context: "stack \(plan.names.stack) is restored")
            failure.remedy = (error.remedy.map { "\($0); " } ?? "") + "then repeat the restore, which starts the rest"
            throw failure
        }
        try await repositories.stacks.change(tenant, plan.names.stack) { record in
            record.spec.restore = nil
            record.spec.backups?.since = repositories.now()
            record.spec.backups?.drill?.since = repositories.now()
        }
    }

    func startMembers() async throws {
        for workload in plan.workloads where workload.starts {
            plan.archive.source.progress(OperationStage(name: "starting \(workload.name)", state: .running))
            do {
                if let service = workload.service {
                    try await scale(workload.name, to: service.spec.replicas)
                } else {
                    try await start(workload.name)
                }
            } catch let error as CoveyError where error.code != .cancelled {
                throw error.with(context: "\(workload.reference) did not start")
            }
        }
    }

    private func start(_ name: String) async throws {
        let machine = try await repositories.machines.get(tenant, name)
        try await context.finish(context.start(machine, call: call))
        guard plan.workloads.contains(where: { $0.starts && $0.after.contains(name) }) else { return }
        try await context.waitForHealth(of: machine.metadata.id)
    }

    private func scale(_ name: String, to count: Int) async throws {
        let found = try await repositories.services.get(tenant, name)
        let scaled = try await repositories.services.change(found.metadata, "scale", requestID: context.requestID("")) {
            service in
            let before = service
            try context.checkUse(of: service.spec.current.machine, "service \(name)", in: tenant)
            service.spec.replicas = count
            try await ServiceAdmission(context: context, tenant: tenant).check(service, after: before)
        }
        let limit = scaled.spec.replacementLimit * count
        _ = try await plan.archive.source.context.poll("waiting for its replicas", within: limit) {
            [repositories] () -> Bool? in
            let service = try await repositories.services.get(found.metadata.id)
            guard service.status.observedGeneration >= scaled.metadata.generation else { return nil }
            if service.status.ready >= service.spec.replicas { return true }
            guard service.status.phase == .stalled else { return nil }
            throw CoveyError(
                .failure, service.status.message ?? "it makes no progress", remedy: "see covey service logs \(name)")
        }
    }
}

extension ServiceContext {
    /// Gives a VM that others wait for five minutes to pass its health check. They start even if it does not.
    func waitForHealth(of id: MachineID) async throws {
        do {
            _ = try await withDeadline(.seconds(300), "waiting for the health check") {
                try await self.wait(for: try await self.repositories.machines.get(id)) {
                    $0.isHealthy || $0.status.phase.holdsNothing
                }
            }
        } catch let error as CoveyError where error.code == .deadline {
            // It may have been unhealthy before, too.
        }
    }
}
