internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import Glibc

/// `covey run`.
struct RunCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "run", abstract: "Run a command in a new microVM.",
        discussion: """
            The VM stops when the command exits, and covey exits with the same code. As in Docker, the words after the \
            image replace its command and are passed to its entrypoint. A command after -- replaces the entrypoint \
            too, unless it starts with a dash. Without a command, the image's own command or init runs.

            With --pool there is no image: a pre-warmed VM resumes, and the command runs beside its processes. Of the VM \
            options, only --name, --label, --env, --env-file, --ttl and --egress apply.

            With -d and --count several VMs are created at once; if one fails, the others stay.

            Example: covey run --rm debian cat /etc/os-release
            Example: covey run -d --count 3 --name worker debian -- sleep 600
            """)

    @OptionGroup var machine: MachineOptions
    @OptionGroup(title: "Process options") var process: CommandOptions
    @OptionGroup(title: "Global options") var global: GlobalOptions

    @Option(help: "Take a pre-warmed VM from this pool.")
    var pool: String?

    @Option(help: "Number of VMs to create; requires -d. With --name web they are named web-1, web-2 and so on.")
    var count: Int?

    @Flag(help: "Delete the VM when it stops.")
    var rm = false

    @Flag(name: .shortAndLong, help: "Forward standard input.")
    var interactive = false

    @Flag(name: .shortAndLong, help: "Allocate a terminal.")
    var tty = false

    @Option(name: .customLong("detach-keys"), help: "Key sequence that detaches from a terminal session.")
    var detachKeys = DetachKeys.usual

    @Flag(name: .shortAndLong, help: "Run in the background and print the VM's name.")
    var detach = false

    @Flag(name: .customLong("dry-run"), help: "Validate the request and print the VM without creating it.")
    var dryRun = false

    @Argument(help: "The image, such as debian or busybox. Omit it with --pool.")
    var image: String?

    @Argument(parsing: .postTerminator, help: "The command and its arguments; -- is optional.")
    var command: [String] = []

    func exitCode(of error: CoveyError) -> Int32 { error.relayExitCode }

    func validate() throws {
        if image == nil && pool == nil { throw ValidationError("Missing expected argument '<image>'") }
        if image != nil && pool != nil {
            throw ValidationError("--pool cannot be used with an image: the pool's snapshot determines it")
        }
        guard let count else { return }
        guard (1...RunCommand.mostMachines).contains(count) else {
            throw ValidationError("--count must be 1 to \(RunCommand.mostMachines)")
        }
        guard detach else {
            throw ValidationError("--count requires -d")
        }
        try checkCount()
    }

    func perform() async throws -> Int32 {
        guard let image else { return try await performInPool(pool ?? "") }
        var wanted = try machine.request(image: image, program: nil, removeWhenStopped: rm)
        wanted.files = try await machine.files()
        let request = wanted
        return try await global.connect { client in
            let named = MissingImage(name: image, quiet: global.quiet)
            let found = if dryRun { try await named.find(client) } else { try await named.fetch(client) }
            var request = request
            request.program = try await process.program(
                command, image: found, client: client, terminal: tty, input: interactive)
            let wish = try await MissingVolumes(dryRun: dryRun, quiet: global.quiet).create(for: request, client)
            guard dryRun || detach || machine.noStart else {
                let made = try await client.createMachine(wish)
                sayIfPending(made.subject)
                return try await follow(client, made.subject, made.operation)
            }
            return try await makeEach { name in
                try await client.createMachine(try await one(wish, of: name), dryRun: dryRun)
            } finish: { made in
                if dryRun {
                    try PlannedMachine(made.subject, nodes: made.nodes).show(global)
                } else {
                    try await finishDetached(client, made)
                }
            } leave: { made in
                try await leave(client, made)
            }
        }
    }

    /// What programs learn of the terminal that they have.
    static var terminalEnvironment: [String: String] { ProcessEnvironment["TERM"].map { ["TERM": $0] } ?? [:] }

    private func sayIfPending(_ machine: VirtualMachine) {
        guard let waiting = machine.status.unscheduled, !global.quiet else { return }
        Standard.error("covey: vm \(machine.metadata.name) is pending: \(waiting.message)\n")
    }

    private func finishDetached(_ client: CoveyClient, _ made: Mutation<VirtualMachine>) async throws {
        let name = made.subject.metadata.name
        sayIfPending(made.subject)
        try await CreateWait(goal: machine.wait ?? .created, limit: machine.timeout?.duration, quiet: global.quiet)
            .wait(client, made)
        let now = machine.wait == nil ? made.subject : try await client.machine(name)
        try global.printed.mutated(now, name: name)
    }

    /// Whether the restart policy has started, or will start, a VM whose command has just exited.
    static func restarts(_ machine: VirtualMachine) -> Bool {
        machine.spec.restart != .never && (machine.status.restarts > 0 || machine.willRunAgain)
    }

    /// Shows the program until it ends.
    private func follow(
        _ client: CoveyClient, _ made: VirtualMachine, _ operation: Operation?
    ) async throws -> Int32 {
        let id = made.metadata.id.description
        guard made.spec.program != nil else { return try await followConsole(client, made) }
        let relay = ProgramRelay(interactive: interactive, terminal: tty, detachKeys: detachKeys)
        let end: ProgramRelay.End
        do {
            end = try await relay.relay { source, output in
                try await client.attach(
                    id, offsets: (0, 0), size: relay.size, source: source, output: output)
            }
        } catch {
            try await cleanUp(client, id)
            // A command that cannot be started stops its VM too.
            if (error as? CoveyError)?.resource?.kind == "program" {
                try await EffectWait(client: client).runEnded(made)
            }
            throw error
        }
        switch end {
        case .program(let exit):
            if let now = try await EffectWait(client: client).runEnded(made), RunCommand.restarts(now) {
                let name = made.metadata.name
                Standard.error("note: vm \(name) keeps restarting in the background; to stop it: covey stop \(name)\n")
            }
            return exit?.code ?? 0
        case .left: return try await end.code(in: made.metadata.name, exec: ExecRecord.main, client)
        case .gaveUp:
            try await giveUp(client, id, operation)
            return ErrorCode.cancelled.exitCode
        }
    }

    private func followConsole(_ client: CoveyClient, _ made: VirtualMachine) async throws -> Int32 {
        let id = made.metadata.id.description
        let relay = ProgramRelay(interactive: false, terminal: false)
        let end = try await relay.relay { _, output in
            try await client.logs(id, console: true, follow: true) { try await output(.stdout($0.bytes)) }
            return nil
        }
        guard end == .program(nil) else {
            try await cleanUp(client, id)
            return ErrorCode.cancelled.exitCode
        }
        do {
            let last = try await client.machine(id)
            try await EffectWait(client: client).runEnded(last)
            if let error = last.status.lastError, last.status.phase == .failed { throw error }
            return last.status.exitCode ?? 0
        } catch let error as CoveyError where error.code == .notFound && rm {
            return 0
        }
    }

    /// A machine of `--rm` does not stay behind when it could not be followed.
    func cleanUp(_ client: CoveyClient, _ id: String) async throws {
        guard rm else { return }
        do {
            let asked = try await client.deleteMachine(id, force: true)
            try await EffectWait(client: client).deleted(asked.subject)
        } catch let error as CoveyError where error.code == .notFound {
            // The daemon was faster.
        }
    }

    private func giveUp(_ client: CoveyClient, _ id: String, _ operation: Operation?) async throws {
        if let operation {
            do {
                _ = try await client.cancelOperation(operation.metadata.id.description)
            } catch let error as CoveyError where error.code == .conflict {
                // It has started in the meantime.
            }
        }
        try await cleanUp(client, id)
    }
}
