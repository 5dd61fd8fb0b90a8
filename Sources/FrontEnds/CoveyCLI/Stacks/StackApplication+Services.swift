internal import CoveyClient
internal import CoveyModel
internal import CoveyStacks

extension StackApplication {
    func createService(_ resource: StackResource) async throws {
        let template = try await request(for: resource)
        let created = try await MissingKernel(request: template, quiet: quiet).importing(client) {
            try await client.services.create(resource.name, resource.serviceSettings, template: template)
        }
        try await setSchedule(of: resource)
        try await finish(created)
    }

    /// Returns the service as it is, or would be, after the change.
    @discardableResult
    func changeService(_ step: StackStep, dryRun: Bool) async throws -> ReplicatedService {
        var change = ServiceChange()
        change.settings = step.changedSettings
        if step.replacesMachines { change.patch = try await patch(for: step, dryRun: dryRun) }
        // Labels are no part of the template, so the present replicas would keep theirs.
        change.force = step.differences.contains { $0.field == "labels" }
        let updated = try await client.services.update(step.resource.name, change, dryRun: dryRun)
        if !dryRun { try await finish(updated) }
        return updated
    }

    /// Waits until a service that was not changed runs. Errors: it is stalled.
    func judge(_ resource: StackResource) async throws {
        let service = try await client.services.get(resource.name)
        guard service.status.phase != .running || service.status.observedGeneration != service.metadata.generation
        else { return }
        try await ServiceWait(client: client, quiet: quiet).wait(for: service)
    }

    private func finish(_ service: ReplicatedService) async throws {
        let wait = ServiceWait(client: client, quiet: quiet)
        wait.announce(service)
        try await wait.wait(for: service)
    }
}
