internal import CoveyClient
internal import CoveyModel
internal import CoveyStacks

/// Has the daemon check every step of a plan, and changes nothing. A dry run and a real one both begin with it.
struct StackRehearsal: Sendable {
    private let application: StackApplication
    /// The plan, with the restarts that the daemon has found necessary.
    private(set) var plan: StackPlan
    /// Whether the default kernel has to be imported first.
    private(set) var lacksKernel = false
    private var calls = StackCheck()
    private var client: CoveyClient { application.client }

    init(_ application: StackApplication) {
        self.application = application
        plan = application.plan
    }

    /// Errors: one that names every problem.
    mutating func run() async throws {
        guard !plan.isDone else { return }
        var problems: [CoveyError] = []
        var mayFreeRoom = false
        let lastToStart =
            plan.steps.lastIndex { $0.action != .remove && $0.action != .keep && $0.resource.kind != .stack } ?? 0
        for (index, step) in plan.steps.enumerated() where step.action != .keep {
            do {
                try await application.checkStore(of: step)
                try await check(step, at: index, precedesOthers: index < lastToStart)
            } catch let error as CoveyError where error.code != .unavailable && error.code != .cancelled {
                // The daemon checks such a step against what is in use now. The joint check knows what is freed.
                if mayFreeRoom, error.code == .exhausted {
                    try await noteSize(of: step)
                } else {
                    problems.append(error.with(context: step.subject))
                }
            }
            if step.mayFreeRoom { mayFreeRoom = true }
        }
        for permission in Set(plan.steps.flatMap(\.otherPermissions) + drillPermissions).sorted()
        where try await !client.access.can(permission) {
            problems.append(
                CoveyError(.denied, "the plan needs the permission \(permission)", remedy: "use a role that has it"))
        }
        do { lacksKernel = try await client.stacks.check(application.stack, calls) } catch let error as CoveyError
            where error.code != .unavailable && error.code != .cancelled
        {
            problems.append(error)
        }
        if let error = CoveyError(listing: problems) { throw error }
    }

    /// A schedule of drills needs what one drill does.
    private var drillPermissions: [String] {
        guard plan.steps.contains(where: \.setsDrills) else { return [] }
        return ["backup:use", "vm:create", "image:create", "volume:create", "network:create"]
            + (plan.leavesServices ? ["service:create"] : [])
    }

    private mutating func check(_ step: StackStep, at index: Int, precedesOthers: Bool) async throws {
        let resource = step.resource
        let stack = application.stack
        switch (resource.kind, step.action) {
        case (_, .remove):
            calls.deletedKinds.insert(resource.kind == .machines ? "vm" : resource.kind.singular)
            if precedesOthers, resource.kind != .networks { note(step, specs: []) }
        case (.stack, _): break
        case (.networks, .create): calls.networks.append(resource.networkRequest(stack: stack))
        case (.networks, _): calls.networkChanges.append((resource.name, step.networkChange))
        case (.volumes, _):
            guard let size = resource.size else { return }
            let volume = StackCheck.PlannedVolume(name: resource.name, size: size, labels: resource.labels(stack))
            if step.action == .create { calls.volumes.append(volume) } else { calls.volumeChanges.append(volume) }
        case (.images, _): if let text = resource.text("pull") { _ = try ImageReference(text) }
        case (.machines, .create): calls.machines.append(try await request(for: step))
        case (.services, .create):
            calls.services.append((resource.name, resource.serviceSettings, try await request(for: step)))
        case (.machines, .replace):
            let patch = try await application.patch(for: reduced(step), dryRun: true)
            let planned = try await client.machines.replace(
                resource.name, patch, revision: step.revision, discards: application.discards, dryRun: true)
            note(step, specs: [planned.subject.spec])
        case (.machines, _): try await checkChange(step, at: index)
        case (.services, _):
            let known = reduced(step)
            guard !known.otherDifferences.isEmpty else { return }
            let spec = try await application.changeService(known, dryRun: true).spec
            note(step, specs: Array(repeating: spec.current.machine, count: spec.replicas))
        }
    }

    private mutating func checkChange(_ step: StackStep, at index: Int) async throws {
        var change = reduced(step).machineChange
        // A path that an earlier step frees may be used again.
        for earlier in plan.steps[..<index] where earlier.resource.id == step.resource.id && !change.attach.isEmpty {
            change.detach += earlier.machineChange.detach
        }
        // The daemon does not see a change to a network that is still to be created.
        var keys = step.differences.map(\.field).filter { $0 == "networks" }
        if !change.isEmpty {
            let planned = try await client.machines.change(
                step.resource.name, change, dryRun: true, revision: step.revision)
            keys += planned.changes.filter { $0.applies != .now }.map(\.field)
            note(step, specs: [planned.machine.spec])
        }
        try plan.steps[index].requireRestart(for: keys)
    }

    private mutating func note(_ step: StackStep, specs: [MachineSpec]) {
        guard !step.isPartial else { return }
        calls.outcomes.append(.init(name: step.resource.name, isService: step.resource.kind == .services, specs: specs))
    }

    /// Notes what a VM or service is to take of the quota and the nodes, where no dry run has returned its spec.
    private mutating func noteSize(of step: StackStep) async throws {
        let resource: StackResource = step.resource
        guard step.action == .change || step.action == .replace else { return }
        var spec: MachineSpec
        var count: Int = 1
        switch resource.kind {
        case .machines: spec = try await client.machines.get(resource.name).spec
        case .services:
            let service: ReplicatedService = try await client.services.get(resource.name)
            spec = service.spec.current.machine
            count = resource.number("replicas") ?? service.spec.replicas
        case .networks, .volumes, .images, .stack: return
        }
        for difference in step.differences {
            let text: String = difference.to.shown
            let ports: [PublishedPort] = resource.items(difference.field).compactMap { PublishedPort($0) }
            switch difference.field {
            case "cpus": spec.cpus = Int(text) ?? spec.cpus
            case "memory": spec.memory = ByteCount(text) ?? spec.memory
            case "disk": spec.disk = ByteCount(text) ?? spec.disk
            case "scratch": spec.scratch = ScratchDisk(text)
            case "ports": spec.ports = ports
            case "clusterPorts": spec.clusterPorts = ports
            // A VM with other placement rules may leave its node.
            case _ where StackStep.placementKeys.contains(difference.field): spec.placement = Placement()
            case _: break
            }
        }
        note(step, specs: Array(repeating: spec, count: count))
    }

    /// The request for a new VM, without its files and without an image that does not exist yet.
    private func request(for planned: StackStep) async throws -> MachineRequest {
        var resource = planned.omitting { _, _ in false }.resource
        resource.contents = []
        guard try await application.isFetchedLater(resource.text("image") ?? "") else {
            return try await application.request(for: resource)
        }
        var request = try resource.machineRequest(stack: application.stack)
        for share in request.shares { _ = try SharePlace(named: share) }
        request.image = ImageName.builtIn
        request.imageHealth = nil
        return request
    }

    /// The change of an existing VM or service, without the volumes and networks that do not exist yet.
    private func reduced(_ step: StackStep) -> StackStep {
        var reduced = step.omitting { key, item in
            key == "volumes" && application.isPlanned(.volumes, VolumeMount(item)?.volume)
        }
        if step.resource.items("networks").contains(where: {
            application.isPlanned(.networks, NetworkAttachment($0)?.network)
        }) {
            reduced.differences.removeAll { $0.field == "networks" }
            // Without the new network, the VM may have none to publish its ports on.
            if step.there?.items("networks").isEmpty == true {
                reduced.differences.removeAll { ["ports", "clusterPorts", "extraHosts"].contains($0.field) }
            }
        }
        return reduced
    }
}

extension StackStep {
    /// What its calls need that have no dry run.
    fileprivate var otherPermissions: [String] {
        guard action != .keep, action != .remove else { return [] }
        if resource.kind == .images { return ["image:create"] + (action == .change ? ["image:delete"] : []) }
        guard let every = newSchedule?.text("backupEvery"), every != "none" || action != .create else { return [] }
        return ["backup:create", "backup:delete", "vm:use"] + (resource.kind == .services ? ["service:change"] : [])
    }

    /// Whether a later step may get quota or capacity that this one gives up.
    fileprivate var mayFreeRoom: Bool {
        action == .remove || differences.contains { Self.placementKeys.contains($0.field) || $0.isDecrease }
    }

    fileprivate static let placementKeys: [String] = ["node", "nodeLabels", "spread", "colocate"]
}

extension StackStep.Difference {
    /// Whether it takes less of something that has a quota or a capacity.
    fileprivate var isDecrease: Bool {
        guard let from else { return false }
        return amount(to) < amount(from)
    }

    private func amount(_ value: StackValue) -> Int64 {
        switch field {
        case "cpus", "replicas": return Int64(value.shown) ?? 0
        case "memory", "disk": return ByteCount(value.shown)?.bytes ?? 0
        case "scratch": return ScratchDisk(value.shown)?.size.bytes ?? 0
        case "ports", "clusterPorts":
            guard case .list(let items) = value else { return 0 }
            return Int64(items.count)
        case _: return 0
        }
    }
}
