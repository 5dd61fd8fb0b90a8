internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// The options of `service create` and `service update` that are not those of a VM.
struct ServiceOptions: ParsableArguments, Sendable {
    @Option(help: "Number of replicas, 0 to \(ServiceSpec.mostReplicas) (default: 1).") var replicas: Int?
    @Option(help: "How long a new replica must stay ready before an old one leaves (default: 10s).") var minReady:
        DurationArgument?
    @Option(help: "How long a new replica may take to get ready (default: 5m).") var progressDeadline: DurationArgument?
    @Option(help: "How long an old replica may keep its connections (default: 30s).") var drainTimeout:
        DurationArgument?
    @Flag(name: .shortAndLong, help: "Return without waiting for completion.") var detach = false

    var settings: ServiceSettings {
        var settings = ServiceSettings()
        settings.replicas = replicas
        settings.minReady = minReady?.duration
        settings.progressDeadline = progressDeadline?.duration
        settings.drainTimeout = drainTimeout?.duration
        return settings
    }
}

/// `covey service create`.
struct ServiceCreateCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create a service, and wait until its replicas are ready.",
        discussion: """
            It takes the options of covey run. The service's name resolves to its ready replicas, which share its \
            cluster ports. For a --volume that does not exist, each replica gets one of its own.

            Example: covey service create --name web --replicas 3 --cluster-port 0.0.0.0:80:80 --ready http:80/ app:1
            """)

    @OptionGroup(title: "Service options") var service: ServiceOptions
    @OptionGroup var machine: MachineOptions
    @OptionGroup(title: "Process options") var process: CommandOptions
    @OptionGroup(title: "Global options") var global: GlobalOptions
    @Argument(help: "The image.") var image: String
    @Argument(parsing: .postTerminator, help: "The command and its arguments, as for covey run.") var command:
        [String] = []

    func validate() throws {
        if machine.name == nil { throw ValidationError("a service needs --name") }
    }

    func perform(with client: CoveyClient) async throws {
        var request = try machine.request(image: image, program: nil)
        request.files = try await machine.files()
        let found = try await MissingImage(name: image, quiet: global.quiet).fetch(client)
        if !command.isEmpty || process.entrypoint != nil {
            request.program = try await process.program(command, image: found, client: client)
        }
        var created = try await MissingKernel(request: request, quiet: global.quiet).importing(client) {
            try await client.services.create(machine.name ?? "", service.settings, template: request)
        }
        let wait = ServiceWait(client: client, quiet: global.quiet, limit: machine.timeout?.duration)
        wait.announce(created)
        if !service.detach, machine.wait != .created { created = try await wait.wait(for: created) }
        try global.printed.mutated(created, name: created.metadata.name)
    }
}

/// `covey service update`.
struct ServiceUpdateCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "update", abstract: "Scale a service, or replace its replicas one at a time.",
        discussion: """
            An old replica leaves once its successor has stayed ready. If a new one fails or never gets ready, the \
            service returns to the old version, and the exit code is 1. Interrupting the command does not stop that.

            Example: covey service update web --image app:2
            Example: covey service update web --replicas 5 --kernel default
            """)

    @OptionGroup(title: "Service options") var service: ServiceOptions
    @Option(help: "The image. A tag is resolved again.") var image: String?
    @Option(.ready) var ready: ReadyArgument?
    @Option(.files) var file: [HostFile] = []
    @Flag(help: "Replace the replicas even if nothing changes.") var force = false
    @Flag(name: .customLong("dry-run"), help: "Check the update without starting it.") var dryRun = false
    @Option(help: "Maximum time to wait, such as 90s.") var timeout: DurationArgument?
    @OptionGroup(title: "VM options") var changes: MachineChangeOptions
    @OptionGroup(title: "Global options") var global: GlobalOptions
    @Argument(help: "The service.") var name: String
    @Argument(parsing: .postTerminator, help: "A new command, which replaces the entrypoint too.") var command:
        [String] = []

    func perform(with client: CoveyClient) async throws {
        var change = ServiceChange()
        change.settings = service.settings
        change.image = image
        change.command = command
        change.ready = ready?.check
        change.readyProbe = ready?.probe
        change.files = try await HostFile.load(file, userData: nil, name: name)
        change.machine = try changes.change()
        change.force = force
        guard change != ServiceChange() else {
            throw CoveyError(.invalid, "nothing to change", remedy: "add an option such as --image or --replicas")
        }
        if let image, !dryRun, let found = try await MissingImage(name: image, quiet: global.quiet).fetch(client) {
            _ = try await client.configuration(of: found)
        }
        var updated = try await client.services.update(name, change, dryRun: dryRun)
        let wait = ServiceWait(client: client, quiet: global.quiet, limit: timeout?.duration)
        wait.announce(updated)
        if !service.detach, !dryRun { updated = try await wait.wait(for: updated) }
        try global.printed.mutated(updated, name: updated.metadata.name)
    }
}

/// `covey service rollback`.
struct ServiceRollbackCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rollback", abstract: "Return a service to its previous version.",
        discussion: """
            The count of replicas and the contents of volumes stay as they are.

            Example: covey service rollback web
            """)

    @OptionGroup var global: GlobalOptions
    @Flag(name: .shortAndLong, help: "Return without waiting for completion.") var detach = false
    @Argument(help: "The service.") var name: String

    func perform(with client: CoveyClient) async throws {
        var service = try await client.services.rollback(name)
        let wait = ServiceWait(client: client, quiet: global.quiet)
        wait.announce(service)
        if !detach { service = try await wait.wait(for: service) }
        try global.printed.mutated(service, name: service.metadata.name)
    }
}
