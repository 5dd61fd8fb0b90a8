internal import CoveyClient
internal import CoveyModel
internal import CoveyStacks

/// Carries a plan out, step by step; what is done when a step fails stays done, and the next run goes on from there.
struct StackApplication: Sendable {
    private static let defaultNetwork = "default"

    let stack: String
    let client: CoveyClient
    let quiet: Bool
    /// What the plan creates, which the daemon does not know in a dry run.
    let planned: [StackResource]

    /// Has the daemon check every change of an existing VM or service before the first is made.
    ///
    /// - Parameter pulls: Whether a missing image is pulled for that.
    func check(_ plan: StackPlan, pulls: Bool) async throws {
        var problems: [CoveyError] = []
        var mayFreeSomething = false
        for step in plan.steps {
            do {
                if pulls, step.replacesMachines, let image = step.patch(stack: stack).image, !isPlanned(.images, image)
                {
                    try await fetch(image)
                }
                try await carryOut(step, dryRun: true)
            } catch let error as CoveyError where error.code != .unavailable && error.code != .cancelled {
                // The step is checked again when its turn has come.
                if !mayFreeSomething || ![.conflict, .exhausted].contains(error.code) { problems.append(error) }
            }
            if [.machines, .services].contains(step.resource.kind), step.mayFreeSomething { mayFreeSomething = true }
        }
        if let error = CoveyError(listing: problems) { throw error }
    }

    /// Does all steps, and then judges the services and VMs that they have left alone.
    func carryOut(_ plan: StackPlan) async throws {
        var unjudged = plan.steps.filter { $0.action == .keep }.compactMap(\.there)
            .filter { $0.kind == .services || $0.startError != nil }
        for step in plan.steps where step.action != .keep {
            // What is pruned may be serving in place of a service that does not run.
            let awaited = unjudged.filter { step.action == .remove || step.resource.after.contains($0.name) }
            try await judge(all: awaited)
            unjudged.removeAll(where: awaited.contains)
            let waiting = try await carryOut(step, dryRun: false).map(\.field).joined(separator: ", ")
            if !waiting.isEmpty { note("\(waiting) of \(step.resource.name) will change at its next start") }
        }
        try await judge(all: unjudged)
    }

    func note(_ text: String) { if !quiet { Standard.error("note: \(text)\n") } }

    private func judge(all workloads: [StackResource]) async throws {
        var failures: [CoveyError] = []
        for workload in workloads {
            if let cause = workload.startError {
                failures.append(
                    CoveyError(
                        .failure, "vm \(workload.name) has never started: \(cause.message)",
                        remedy: "correct that, and then: covey vm start \(workload.name)"))
                continue
            }
            do { try await judge(workload) } catch let error as CoveyError where error.code == .failure {
                failures.append(error)
            }
        }
        if let error = CoveyError(listing: failures) { throw error }
    }

    /// Does one step; a dry run only has the daemon check what it can. Returns what of it waits for the next start.
    @discardableResult
    private func carryOut(_ step: StackStep, dryRun: Bool) async throws -> [FieldChange] {
        do {
            if let scheduled = step.newSchedule { try await requireStore(of: scheduled) }
            var changes: [FieldChange] = []
            switch step.action {
            case .keep: break
            case .create where dryRun: _ = try await step.resource.machineFiles()
            case .create: try await create(step.resource)
            case .remove: if !dryRun { try await remove(step.resource) }
            case .change: if !step.otherDifferences.isEmpty { changes = try await change(step, dryRun: dryRun) }
            case .replace:
                let made = try await client.machines.replace(
                    step.resource.name, try await patch(for: step, dryRun: dryRun), revision: step.there?.revision,
                    dryRun: dryRun)
                if !dryRun { try await CreateWait(goal: .ready, limit: nil, quiet: quiet).wait(client, made) }
            }
            if !dryRun, step.action != .create, let scheduled = step.newSchedule {
                try await setSchedule(of: scheduled)
            }
            return changes.filter { $0.applies == .nextStart }
        } catch let error as CoveyError {
            throw error.with(context: "\(step.resource.kind.singular) \(step.resource.name)")
        }
    }

    /// The changes for a step's new VMs. A dry run leaves out what does not exist yet.
    func patch(for step: StackStep, dryRun: Bool) async throws -> MachinePatch {
        var patch = step.patch(stack: stack)
        if patch.sets(.files) || patch.sets(.userData) { patch.files = try await step.resource.machineFiles() }
        if patch.sets(.shares) {
            for share in (step.resource.list("shares") ?? []).compactMap({ SharedFolder($0) }) {
                _ = try SharePlace(named: share)
            }
        }
        guard dryRun else { return patch }
        if let image = patch.image, try await MissingImage(name: image, quiet: quiet).find(client) == nil {
            for key in ["image", "args"] { patch.values[key] = nil }
            for key in patch.values.keys where key.hasPrefix("health") { patch.values[key] = nil }
        }
        if case .list(let items)? = patch.values["volumes"] {
            patch.values["volumes"] = .list(items.filter { !isPlanned(.volumes, VolumeMount($0)?.volume) })
        }
        if case .list(let items)? = patch.values["networks"],
            items.contains(where: { isPlanned(.networks, NetworkAttachment($0)?.network) })
        {
            patch.values["networks"] = .list([Self.defaultNetwork])
        }
        return patch
    }

    private func isPlanned(_ kind: StackKind, _ name: String?) -> Bool {
        planned.contains { $0.kind == kind && $0.name == name }
    }

    private func fetch(_ image: String) async throws {
        guard let found = try await MissingImage(name: image, quiet: quiet).fetch(client) else { return }
        _ = try await client.configuration(of: found)
    }

    private func create(_ resource: StackResource) async throws {
        switch resource.kind {
        case .networks: _ = try await client.networks.create(resource.networkRequest(stack: stack))
        case .volumes:
            guard let size = resource.size else { return }
            let asked = try await client.volumes.create(
                resource.name, size: size, format: resource.flag("raw") == true ? .raw : .ext4,
                labels: resource.labels(stack))
            try await client.finishShowing(asked.operation, quiet: quiet)
        case .images: try await makeImage(resource)
        case .services: try await createService(resource)
        case .machines:
            let kernel = MissingKernel(request: try await request(for: resource), quiet: quiet)
            let made = try await kernel.createMachine(client)
            try await CreateWait(goal: .ready, limit: nil, quiet: quiet).wait(client, made)
            try await setSchedule(of: resource)
        }
    }

    /// The complete request for a VM. Reads its files and pulls its image.
    func request(for resource: StackResource) async throws -> MachineRequest {
        var request = try resource.machineRequest(stack: stack)
        request.files = try await resource.machineFiles()
        for folder in request.shares { _ = try SharePlace(named: folder) }
        let image = try await MissingImage(name: request.image, quiet: quiet).fetch(client)
        let arguments = resource.list("args") ?? []
        guard !arguments.isEmpty || request.imageHealth != nil else { return request }
        var configuration: ImageConfiguration?
        if let image { configuration = try await client.configuration(of: image) }
        if !arguments.isEmpty {
            request.program = Program(arguments: try CommandOverride(arguments: arguments).resolved(in: configuration))
        }
        // A stack may set healthAction for a VM that has no health check.
        if configuration?.healthCheck == nil { request.imageHealth?.then = nil }
        if request.imageHealth?.isEmpty == true { request.imageHealth = nil }
        return request
    }

    private func makeImage(_ resource: StackResource) async throws {
        let labels = [Stack.label: stack]
        if let reference = resource.text("pull") {
            let credentials = try await RegistryLogins().credentials(for: try ImageReference(reference))
            let asked = try await client.images.pull(
                reference, name: resource.name, credentials: credentials, labels: labels)
            try await client.finishShowing(asked.operation, quiet: quiet)
        } else if let source = resource.text("build") {
            let suite = source.split(separator: ":").dropFirst().first.map { String($0) } ?? "bookworm"
            let asked = try await client.images.build(.debian(suite: suite), name: resource.name, labels: labels)
            try await client.finishShowing(asked.operation, quiet: quiet)
        }
    }

    private func change(_ step: StackStep, dryRun: Bool) async throws -> [FieldChange] {
        let resource = step.resource
        switch resource.kind {
        case .machines:
            var change = step.machineChange
            if dryRun { change.attach.removeAll { isPlanned(.volumes, $0.volume) } }
            if dryRun, change.networks?.contains(where: { isPlanned(.networks, $0.network) }) == true {
                change.networks = nil
            }
            if dryRun, change.isEmpty { return [] }
            // Against what was seen: what somebody else changed meanwhile is not overwritten.
            let changed = try await client.machines.change(
                resource.name, change, dryRun: dryRun, revision: step.there?.revision
            )
            if !dryRun { try await LiveWait(quiet: quiet).wait(client, changed.machine, changed.changes) }
            return changed.changes
        case .networks: if !dryRun { _ = try await client.networks.update(resource.name, step.networkChange) }
        case .volumes:
            guard let size = resource.size, !dryRun else { return [] }
            let asked = try await client.volumes.resize(resource.name, to: size)
            try await client.finishShowing(asked.operation, quiet: quiet)
        case .images: break
        case .services: try await changeService(step, dryRun: dryRun)
        }
        return []
    }

    private func remove(_ resource: StackResource) async throws {
        switch resource.kind {
        case .networks: try await client.networks.delete(resource.name)
        case .machines:
            let asked = try await client.machines.delete(resource.name, force: true, graceful: true)
            try await client.finishShowing(asked.operation, quiet: quiet)
        case .services:
            try await ServiceWait(client: client, quiet: true).wait(for: client.services.delete(resource.name))
        case .volumes, .images: return
        }
    }
}

extension StackStep {
    /// Whether a later step may get a port, an address, a volume, quota or capacity that this one gives up.
    fileprivate var mayFreeSomething: Bool {
        let keys = [
            "ports", "clusterPorts", "networks", "volumes", "cpus", "memory", "replicas", "node", "nodeLabels",
            "spread",
            "colocate", "scratch",
        ]
        return differences.contains { keys.contains($0.field) }
    }
}
