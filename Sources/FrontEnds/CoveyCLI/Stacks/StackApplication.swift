internal import CoveyClient
internal import CoveyModel
internal import CoveyStacks

/// Carries a plan out, step by step; what is done when a step fails stays done, and the next run goes on from there.
struct StackApplication: Sendable {
    let file: Stack
    let client: CoveyClient
    let quiet: Bool
    let plan: StackPlan
    /// Whether a VM is replaced also if the trash cannot keep its root disk.
    let discards: Bool
    /// The ids of what the plan creates, which the daemon does not know in a dry run.
    private let planned: Set<String>

    var stack: String { file.name }

    init(file: Stack, client: CoveyClient, quiet: Bool, plan: StackPlan, discards: Bool) {
        self.file = file
        self.client = client
        self.quiet = quiet
        self.plan = plan
        self.discards = discards
        planned = Set(plan.steps.filter { $0.action == .create }.map(\.resource.id))
    }

    /// Gets the images of the plan. Returns whether there is a new one, which the plan could not take into account.
    func fetchImages() async throws -> Bool {
        var isNew = false
        for step in plan.steps where step.resource.kind == .images && step.action != .keep {
            try await carryOut(step)
            isNew = true
        }
        let names = plan.steps.compactMap { step in
            step.action == .create ? step.resource.text("image") : step.patch(stack: stack).image
        }
        for name in Set(names).sorted() {
            let image = MissingImage(name: name, quiet: quiet)
            guard try await image.find(client) == nil, let found = try await image.fetch(client) else { continue }
            _ = try await client.configuration(of: found)
            isNew = true
        }
        return isNew
    }

    /// Does all steps, and then judges the services and VMs that they have left alone.
    ///
    /// - Parameter done: Gets the id of each resource that has all of its changes.
    func carryOut(done: inout Set<String>) async throws {
        var unjudged = plan.steps.filter { $0.action == .keep }.compactMap(\.there)
            .filter { $0.kind == .services || $0.startError != nil }
        for step in plan.steps where step.action != .keep {
            // What is pruned may be serving in place of a service that does not run.
            let awaited = unjudged.filter { step.action == .remove || step.resource.after.contains($0.name) }
            try await judge(all: awaited)
            unjudged.removeAll(where: awaited.contains)
            try await carryOut(step)
            if !step.isPartial { done.insert(step.resource.id) }
        }
        try await judge(all: unjudged)
    }

    /// Errors: those that ``carryOut(done:)`` would end with, as far as they are known without waiting.
    func judgeNow() async throws {
        var failed: [StackResource] = []
        for step in plan.steps where step.action == .keep {
            guard let workload = step.there else { continue }
            if workload.startError != nil {
                failed.append(workload)
            } else if workload.kind == .services {
                let service: ReplicatedService = try await client.services.get(workload.name)
                let isCurrent: Bool = service.status.observedGeneration == service.metadata.generation
                if isCurrent, service.status.phase == .stalled { failed.append(workload) }
            }
        }
        try await judge(all: failed)
    }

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

    private func carryOut(_ step: StackStep) async throws {
        do {
            switch step.action {
            case .keep: break
            case .create: try await create(step.resource)
            case .remove: try await remove(step.resource)
            case .change: try await change(step)
            case .replace:
                let made = try await client.machines.replace(
                    step.resource.name, try await patch(for: step, dryRun: false), revision: step.revision,
                    discards: discards, dryRun: false)
                try await CreateWait(goal: .ready, limit: nil, quiet: quiet).wait(client, made)
            }
            if step.action != .create, let scheduled = step.newSchedule {
                try await setSchedule(of: scheduled, isNew: false)
            }
        } catch let error as CoveyError {
            throw error.with(context: step.subject)
        }
    }

    /// The changes for a step's new VMs. A dry run leaves out an image that does not exist yet.
    func patch(for step: StackStep, dryRun: Bool) async throws -> MachinePatch {
        var patch = step.patch(stack: stack)
        if patch.sets(.files) || patch.sets(.userData) { patch.files = step.resource.contents }
        if patch.sets(.shares) {
            for share in step.resource.items("shares").compactMap({ SharedFolder($0) }) {
                _ = try SharePlace(named: share)
            }
        }
        if dryRun, let image = patch.image, try await isFetchedLater(image) {
            for key in ["image", "args"] { patch.values[key] = nil }
            for key in patch.values.keys where key.hasPrefix("health") { patch.values[key] = nil }
        }
        return patch
    }

    func isPlanned(_ kind: StackKind, _ name: String?) -> Bool {
        name.map { planned.contains(StackResource(kind, $0).id) } ?? false
    }

    /// Whether an image is missing, and ``fetchImages()`` would get it.
    func isFetchedLater(_ image: String) async throws -> Bool {
        if isPlanned(.images, image) { return true }
        guard BuiltInImage(rawValue: image) != nil || ImageName.reference(image) != nil else { return false }
        return try await MissingImage(name: image, quiet: quiet).find(client) == nil
    }

    private func create(_ resource: StackResource) async throws {
        switch resource.kind {
        case .networks: _ = try await client.networks.create(resource.networkRequest(stack: stack))
        case .volumes:
            guard let size = resource.size else { return }
            let asked = try await client.volumes.create(
                resource.name, size: size, format: resource.flag("raw") == true ? .raw : .ext4,
                labels: resource.labels(stack), on: node(ofVolume: resource.name))
            try await client.finishShowing(asked.operation, quiet: quiet)
        case .stack: break
        case .images: try await makeImage(resource)
        case .services: try await createService(resource)
        case .machines:
            let kernel = MissingKernel(request: try await request(for: resource), quiet: quiet)
            let made = try await kernel.createMachine(client)
            try await CreateWait(goal: .ready, limit: nil, quiet: quiet).wait(client, made)
            try await setSchedule(of: resource)
        }
    }

    /// The node that the file names for a VM that mounts a volume, which could not use it on another.
    private func node(ofVolume name: String) -> String? {
        let users = plan.steps.filter { step in
            step.action != .remove && step.resource.items("volumes").contains { VolumeMount($0)?.volume == name }
        }
        return users.compactMap { $0.resource.text("node") ?? $0.there?.text("node") }.first { !$0.isEmpty }
    }

    /// The complete request for a VM. It pulls its image.
    func request(for resource: StackResource) async throws -> MachineRequest {
        var request = try resource.machineRequest(stack: stack)
        request.files = resource.contents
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

    private func change(_ step: StackStep) async throws {
        let resource = step.resource
        switch resource.kind {
        // Its schedule is checked against its members, and its first backup begins at once.
        case .stack: try await declare()
        case .machines: try await changeMachine(step)
        case .networks: _ = try await client.networks.update(resource.name, step.networkChange)
        case .volumes:
            guard let size = resource.size else { return }
            let asked = try await client.volumes.resize(resource.name, to: size)
            try await client.finishShowing(asked.operation, quiet: quiet)
        case .images:
            guard let text = resource.text("pull") else { return }
            let reference = try ImageReference(text)
            _ = try await client.images.update(
                reference, name: resource.name, credentials: RegistryLogins().credentials(for: reference)
            ) { _ in }
        case .services: if !step.otherDifferences.isEmpty { try await changeService(step, dryRun: false) }
        }
    }

    private func changeMachine(_ step: StackStep) async throws {
        let name = step.resource.name
        let change = step.machineChange
        // Against what was seen: what somebody else changed meanwhile is not overwritten.
        var revision = step.revision
        if step.restarts {
            let machine = try await client.machines.get(name)
            // A sleep changes the revision too.
            if let there = step.there, revision != nil, !there.differs(in: step.differences, from: machine).isEmpty {
                throw CoveyError(.conflict, "it has changed meanwhile", remedy: "review it, and apply again")
            }
            try await client.finishShowing(client.machines.stop(name).operation, quiet: quiet)
            revision = nil
        }
        func start() async throws {
            try await CreateWait(goal: .ready, limit: nil, quiet: quiet).wait(client, client.machines.start(name))
        }
        do {
            if !change.isEmpty {
                let changed = try await client.machines.change(name, change, revision: revision)
                try await LiveWait(quiet: quiet).wait(client, changed.machine, changed.changes)
            }
        } catch let error as CoveyError where step.restarts && step.revision != nil && error.code != .cancelled {
            try await start()
            throw error
        }
        if step.restarts, !step.isPartial { try await start() }
    }

    private func remove(_ resource: StackResource) async throws {
        switch resource.kind {
        case .networks: try await client.networks.delete(resource.name)
        case .machines:
            let asked = try await client.machines.delete(resource.name, force: true, graceful: true)
            try await client.finishShowing(asked.operation, quiet: quiet)
        case .services:
            try await ServiceWait(client: client, quiet: true).wait(for: client.services.delete(resource.name))
        case .volumes, .images, .stack: return
        }
    }
}

extension StackStep {
    /// Such as `machine web`.
    var subject: String { "\(resource.kind.singular) \(resource.name)" }

    /// The revision that it was planned for; nil if an earlier step has changed the resource.
    var revision: Int64? { there.flatMap { $0.revision == 0 ? nil : $0.revision } }
}

extension StackResource {
    /// The keys of some differences whose values a VM no longer has.
    fileprivate func differs(in differences: [StackStep.Difference], from machine: VirtualMachine) -> [String] {
        let current = StackResource(machine)
        return differences.map(\.field).filter { current.fields[$0] != fields[$0] }
    }
}
