internal import CoveyClient
internal import CoveyModel
internal import CoveyStacks

/// Carries a plan out, step by step; what is done when a step fails stays done, and the next run goes on from there.
struct StackApplication: Sendable {
    let stack: String
    let client: CoveyClient
    let quiet: Bool
    /// What the plan creates, which the daemon does not know in a dry run.
    var plannedVolumes: [String] = []
    var plannedNetworks: [String] = []

    /// Everything that exists, as a stack would declare it.
    static func present(_ client: CoveyClient) async throws -> [StackResource] {
        let networks = try await client.networks.list().filter { !$0.spec.deleting }
        let volumes = try await client.volumes.list().filter { !$0.spec.deleting }
        let images = try await client.images.list()
        let machines = try await client.machines.list().filter { !$0.spec.deleting && $0.spec.service == nil }
        func entrypoint(_ spec: MachineSpec) -> [String] {
            images.first { $0.metadata.id == spec.imageID }?.status.configuration.entrypoint ?? []
        }
        var declared = machines.map { StackResource($0, entrypoint: entrypoint($0.spec)) }
        do {
            for service in try await client.services.list() where !service.spec.deleting {
                declared.append(StackResource(service, entrypoint: entrypoint(service.spec.current.machine)))
            }
        } catch let error as CoveyError where error.code == .denied || error.code == .unsupported {
            // A daemon or a role from before services can still apply the other kinds.
        }
        return networks.map { StackResource($0) } + volumes.map { StackResource($0) }
            + images.map { StackResource($0) } + declared
    }

    /// Does one step; a dry run only has the daemon check what it can. Returns what of it waits for the next start.
    func carryOut(_ step: StackStep, dryRun: Bool) async throws -> [FieldChange] {
        do {
            switch step.action {
            case .keep: return []
            case .change:
                let hasNewSchedule = step.otherDifferences.count < step.differences.count
                let scheduled = step.resource.keepingProtection(of: step.there)
                if hasNewSchedule { try await requireStore(of: scheduled) }
                let changes = step.otherDifferences.isEmpty ? [] : try await change(step, dryRun: dryRun)
                if hasNewSchedule, !dryRun { try await setSchedule(of: scheduled) }
                return changes.filter { $0.applies == .nextStart }
            case .create, .replace, .remove:
                if step.action != .remove { try await requireStore(of: step.resource) }
                if dryRun {
                    if step.action != .remove { _ = try await step.resource.machineFiles() }
                    return []
                }
                // What is taken away first must be able to come back.
                if step.action == .replace { try await requireParts(of: step.resource) }
                if step.action != .create { try await remove(step.resource) }
                if step.action != .remove { try await create(step.resource) }
                return []
            }
        } catch var error as CoveyError {
            error.message = "\(step.resource.kind.singular) \(step.resource.name): \(error.message)"
            throw error
        }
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

    /// Whether all that a machine names is there; its image is fetched. Errors: ``ErrorCode/notFound``.
    private func requireParts(of resource: StackResource) async throws {
        let request = try await request(for: resource)
        if let kernel = request.kernel { _ = try await client.kernels.get(kernel) }
        for attachment in request.networks ?? [] { _ = try await client.networks.get(attachment.network) }
        for mount in request.volumes { _ = try await client.volumes.get(mount.volume) }
        // The old VM still holds its name, ports and volumes, so the daemon checks only the other values.
        var trial = request
        (trial.name, trial.ports, trial.volumes, trial.networks) = (nil, [], [], [])
        trial.clusterPorts = []
        _ = try await client.machines.create(trial, dryRun: true)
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
            if dryRun { change.attach.removeAll { plannedVolumes.contains($0.volume) } }
            if dryRun, change.networks?.contains(where: { plannedNetworks.contains($0.network) }) == true {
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
