import CoveyModel
import CoveyRepositories

extension ClusterSimulation {
    /// Tasks, arrays, dependencies and cancellations under the faults of the random mix.
    func runTasks() {
        hasTasks = true
        runMix(then: checkTasks) { [self] step in
            guard step < 3 || time.chance(20) else { return }
            var spec = TaskSpec(program: Program(arguments: ["work"]), machine: MachineSpec(image: "busybox"))
            spec.machine.placement = Placement()
            spec.machine.placement?.onPartition = bug == .unguardedTask ? .keep : .stop
            spec.options.retries = 1
            if time.chance(30) { (spec.options.count, spec.options.parallel) = (3, 2) }
            let (isDependent, isCancelled) = (time.chance(25), time.chance(10))
            await retrying { repositories in
                let first = try await ifFound { try await repositories.tasks.get(.standard, "t0") }
                spec.after =
                    isDependent && step > 0 && first?.status.phase.isFinal == false
                    ? [first?.metadata.id].compactMap(\.self) : []
                let task = try await repositories.tasks.create(
                    .standard, name: "t\(step)", spec: spec, requestID: "t\(step)")
                guard isCancelled else { return }
                await time.sleep(milliseconds: 2500)
                try await repositories.tasks.cancel(task.metadata.id)
            }
        }
    }

    /// No other node runs a command of the task that this VM runs.
    func checkOnlyAttempt(_ id: MachineID, on node: SimulatedNode) {
        guard let task = executions[id]?.task else { return }
        for other in nodes where !other.isGuardBehind {
            guard other.vmms.contains(where: { $0.key != id && $0.value.isRunning && executions[$0.key]?.task == task })
            else { continue }
            report("task \(task) runs on nodes \(other.number) and \(node.number)")
        }
    }

    @Sendable private func checkTasks(_ observer: Repositories) async throws {
        var tasks: [BatchTask] = []
        for round in 0... {
            if isOver { return }
            await time.sleep(milliseconds: 5000)
            tasks = try await observer.tasks.list().items
            guard let open = tasks.first(where: { !$0.status.phase.isFinal }) else {
                if round > 2 { break } else { continue }
            }
            if round > 100 { return report("task \(open.metadata.name) never ends: \(open.status)") }
        }
        for task in tasks {
            let (name, attempts) = (task.metadata.name, task.status.attempts)
            let outcomes = attempts.map { $0.result?.outcome }
            for case let outcome? in outcomes { count("attempt \(outcome)") }
            if outcomes.contains(nil) || outcomes.dropLast().contains(.succeeded) {
                report("task \(name) has \(outcomes)")
            }
            if !task.spec.hasChildren, (task.status.phase == .succeeded) != (outcomes.last == .succeeded) {
                report("task \(name) is \(task.status.phase) after \(outcomes)")
            }
            if attempts.contains(where: { $0.result?.exitCode != nil && executions[$0.machine] == nil }) {
                report("task \(name) has a result without having run")
            }
            let started = attempts.filter { $0.startedAt != nil }.map(\.machine)
            if executions.contains(where: { $0.value.task == task.metadata.id && !started.contains($0.key) }) {
                report("task \(name) has run without a record")
            }
        }
        let left = try await store.list("tasks/").entries.map(\.key.text)
        if left.contains(where: { $0.hasPrefix("tasks/queue/") || $0.hasPrefix("tasks/active/") }) {
            report("\(left) are left")
        }
    }
}
