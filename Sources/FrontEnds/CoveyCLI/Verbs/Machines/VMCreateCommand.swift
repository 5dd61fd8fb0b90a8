internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm create`.
struct VMCreateCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create and start a VM, and wait until it is ready.",
        discussion: """
            With --dry-run, nothing is created or pulled: the options, name, kernel, networks, volumes and ports are \
            validated, and the resulting VM is printed.

            Example: covey vm create --name web --memory 512M debian
            Example: covey vm create --dry-run --volume data:/data -o json debian
            """)

    @OptionGroup var machine: MachineOptions
    @OptionGroup(title: "Process options") var process: CommandOptions
    @OptionGroup(title: "Global options") var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Do not wait; same as --wait created.")
    var detach = false

    @Flag(name: .customLong("dry-run"), help: "Validate the request and print the VM without creating it.")
    var dryRun = false

    @Argument(help: "The image, such as debian or busybox.")
    var image: String

    @Argument(parsing: .postTerminator, help: "The command and its arguments, as for covey run.")
    var command: [String] = []

    func perform() async throws -> Int32 {
        var wanted = try machine.request(image: image, program: nil)
        wanted.files = try await machine.files()
        let request = wanted
        let goal = machine.wait ?? (detach ? .created : .ready)
        return try await global.connect { client in
            let named = MissingImage(name: image, quiet: global.quiet)
            let found = if dryRun { try await named.find(client) } else { try await named.fetch(client) }
            var request = request
            if !command.isEmpty || process.entrypoint != nil {
                request.program = try await process.program(command, image: found, client: client)
            }
            if dryRun {
                let planned = try await client.machines.create(request, dryRun: true)
                try PlannedMachine(planned.subject, nodes: planned.nodes).show(global)
                return 0
            }
            let made = try await MissingKernel(request: request, quiet: global.quiet).createMachine(client)
            try await CreateWait(goal: goal, limit: machine.timeout?.duration, quiet: global.quiet)
                .wait(client, made)
            let now =
                goal == .created ? made.subject : try await client.machines.get(made.subject.metadata.id.description)
            try global.printed.mutated(now, name: made.subject.metadata.name)
            return 0
        }
    }
}
