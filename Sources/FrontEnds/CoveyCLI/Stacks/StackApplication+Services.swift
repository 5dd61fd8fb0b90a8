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

    /// If a key of the VMs differs, the new replicas get exactly the file's options.
    func changeService(_ step: StackStep, dryRun: Bool) async throws {
        let resource = step.resource
        let settings = StackField.serviceSettings.map(\.name)
        let replaces = step.otherDifferences.contains { !settings.contains($0.field) }
        // A new template may need an image, a network or a volume that a dry run does not create.
        if dryRun, replaces { return }
        var change = ServiceChange()
        change.settings = resource.serviceSettings
        if replaces { change.template = try await request(for: resource) }
        let updated = try await client.services.update(resource.name, change, dryRun: dryRun)
        if !dryRun { try await finish(updated) }
    }

    private func finish(_ service: ReplicatedService) async throws {
        let wait = ServiceWait(client: client, quiet: quiet)
        wait.announce(service)
        try await wait.wait(for: service)
    }
}
