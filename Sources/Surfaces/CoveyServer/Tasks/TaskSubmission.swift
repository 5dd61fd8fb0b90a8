internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler

/// Turns a request into a task, and refuses one that could never run.
struct TaskSubmission {
    let context: ServiceContext
    let request: TaskRequest
    let tenant: Tenant
    let requestID: String
    private var repositories: Repositories { context.repositories }

    func store() async throws -> BatchTask {
        let source = request.pool ?? request.snapshot ?? request.machine.image
        let name = try request.machine.name ?? MachineResolution.name(image: source, requestID: requestID)
        try check(name)
        try await repositories.nodes.require(.tasks)
        var spec = request.pool == nil && request.snapshot == nil ? try await fromImage() : try await fromSnapshot()
        try context.validation.check(spec.program)
        for reference in request.after {
            let id = try await repositories.tasks.get(tenant, reference).metadata.id
            if !spec.after.contains(id) { spec.after.append(id) }
        }
        // The guard kills such a VM on a node that is cut off, before its attempt counts as lost.
        spec.machine.placement?.onPartition = .stop
        (spec.machine.health, spec.machine.ready, spec.machine.readyProbe) = (nil, .agent, nil)
        try await checkFits(spec, name)
        try await repositories.tenants.checkAdmissible(spec, in: tenant)
        return try await repositories.tasks.create(
            tenant, name: name, labels: request.machine.labels, spec: spec, requestID: requestID)
    }

    private func check(_ name: String) throws {
        let vm = request.machine
        try Names.checkLabel(name, kind: "task")
        try request.options.check()
        guard [request.pool, request.snapshot, vm.image.isEmpty ? nil : vm.image].count(where: { $0 != nil }) == 1
        else {
            throw CoveyError(.invalid, "a task needs exactly one of an image, a snapshot and a pool")
        }
        try RunMethod.task.check(vm)
        guard request.after.count <= TaskOptions.listLimit else {
            throw CoveyError(
                .invalid, "a task can run after at most \(TaskOptions.listLimit) others",
                remedy: "make those an array, and run it after that")
        }
        // Only existing tasks can be named, so no longer cycle can form.
        guard !request.after.contains(name) else {
            throw CoveyError(.invalid, "task \(name) cannot run after itself", remedy: "remove the dependency cycle")
        }
        if let schedule = request.options.schedule, try CronSchedule(schedule).next(after: repositories.now()) == nil {
            throw CoveyError(
                .invalid, "the cron expression \"\(schedule.cron)\" matches no date", remedy: "check its day and month")
        }
    }

    private func program() throws(CoveyError) -> Program {
        guard let program = request.machine.program, !program.arguments.isEmpty else {
            throw CoveyError(
                .invalid, "a task needs a command", remedy: "write one, such as: covey task run debian make")
        }
        return program
    }

    private func fromImage() async throws -> TaskSpec {
        let program = try program()
        var wish = request.machine
        (wish.program, wish.removeWhenStopped) = (nil, false)
        try Caller.acting.check(wish, in: tenant)
        let routing = try await MachineRouting(context, wish)
        var machine = try await MachineResolution(context).resolve(wish, routing, tenant: tenant, requestID: requestID)
        try await routing.checkVolumes(of: machine)
        machine.placement = wish.placement
        machine.placement?.nodeID = routing.target
        return TaskSpec(program: program, machine: machine, options: request.options)
    }

    private func fromSnapshot() async throws -> TaskSpec {
        let (wish, kind) = (request.machine, request.pool == nil ? Permission.Kind.snapshot : .pool)
        try Caller.acting.require(Permission(kind, .use), in: tenant, for: "a task from a \(kind.rawValue)")
        var program = try program()
        try RunMethod.taskFromSnapshot.check(wish)
        try context.validation.check(labels: wish.labels)
        try wish.placement.check()
        program.environment.merge(wish.environment) { own, _ in own }
        program.user = program.user ?? wish.runtime?.user
        program.workingDirectory = program.workingDirectory ?? wish.runtime?.workingDirectory
        var pool: Pool?
        if let name = request.pool { pool = try await repositories.pools.get(tenant, name) }
        let snapshot = try await context.snapshotToRun(
            "\(tenant)", pool?.spec.snapshot.description ?? request.snapshot ?? "")
        try snapshot.checkUsable()
        try snapshot.requireNoVolumes(for: "a task")
        var machine = try await repositories.content(of: snapshot)
        (machine.restart, machine.idleStopMilliseconds, machine.placement) = (.never, nil, wish.placement)
        machine.idleMilliseconds = nil
        machine.placement?.nodeID = snapshot.status.node
        var claim = PoolClaim()
        claim.secrets.added = wish.runtimeOptions.secrets
        try await context.grantSecrets(of: claim, in: tenant)
        claim.secrets.apply(to: &machine)
        var spec = TaskSpec(program: program, machine: machine, options: request.options)
        (spec.snapshot, spec.pool) = (snapshot.metadata.id, pool?.metadata.id)
        return spec
    }

    private func checkFits(_ spec: TaskSpec, _ name: String) async throws {
        let view = try await repositories.placements.view(from: context.settings.node).limitedForTasks.atBest
        let metadata = Metadata(
            id: context.ids.next(BatchTask.self), name: name, tenant: "\(tenant)", createdAt: repositories.now())
        let machine = BatchTask(metadata: metadata, spec: spec, status: TaskStatus()).plannedMachine
        let demand = try await repositories.placements.demand(of: machine, in: view)
        var scheduler = Scheduler(view)
        guard !view.members.isEmpty, scheduler.schedule(demand) == .wait else { return }
        throw CoveyError(
            .invalid, "no node could run the task, even if it were empty (\(scheduler.explain(demand).summary))",
            remedy: "ask for less, or change the placement options")
    }
}
