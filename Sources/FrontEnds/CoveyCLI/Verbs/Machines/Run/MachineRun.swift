internal import CoveyClient
internal import CoveyModel

/// What `covey run` does, apart from how its command line was read.
struct MachineRun: Action {
    /// Without its program and files. With ``pool`` its image is empty.
    @Boxed var request: MachineRequest
    var process: CommandOptions
    var global: GlobalOptions
    var command: [String]
    var pool: String?
    var count: Int?
    var files: [HostFile] = []
    var userData: String?
    var wait: CreateGoal?
    var timeout: Duration?
    var interactive = false
    var tty = false
    var detach = false
    var detachKeys = DetachKeys.usual
    var dryRun = false

    var rm: Bool { request.removeWhenStopped }

    func exitCode(of error: CoveyError) -> Int32 { error.relayExitCode }

    func perform() async throws -> Int32 {
        if let pool { return try await performInPool(pool) }
        let request = try await named(request.name, request)
        return try await global.connect { client in
            let image = MissingImage(name: request.image, quiet: global.quiet)
            let found = if dryRun { try await image.find(client) } else { try await image.fetch(client) }
            var request = request
            request.program = try await process.program(
                command, image: found, client: client, terminal: tty, input: interactive)
            let follows = !(dryRun || detach || request.noStart)
            request.awaitsAttach = follows && request.program != nil
            let volumes = MissingVolumes(request: request, quiet: global.quiet, dryRun: dryRun)
            let kernel = MissingKernel(
                request: request, quiet: global.quiet, dryRun: dryRun, steps: MissingVolumes.steps)
            if follows {
                let made = try await volumes.reporting(client) { try await kernel.createMachine(client) }
                sayIfPending(made.subject)
                return try await follow(client, made.subject, made.operation)
            }
            if count != nil { try await kernel.importAhead(client) }
            return try await makeEach { name in
                try await volumes.reporting(client) {
                    if count == nil { return try await kernel.createMachine(client) }
                    return try await client.machines.create(
                        named(name, kernel.request), steps: kernel.steps, dryRun: dryRun)
                }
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

    /// A request with this name, and with the first-boot files that depend on it.
    func named(_ name: String?, _ request: MachineRequest) async throws -> MachineRequest {
        var request = request
        request.name = name
        request.files = try await HostFile.load(files, userData: userData, name: name)
        return request
    }

    /// What programs learn of the terminal that they have.
    static var terminalEnvironment: [String: String] { ProcessEnvironment["TERM"].map { ["TERM": $0] } ?? [:] }

    private func sayIfPending(_ machine: VirtualMachine) {
        guard let waiting = machine.status.unscheduled, !global.quiet else { return }
        Standard.error("covey: vm \(machine.metadata.name) is pending: \(waiting.message)\n")
    }

    private func sayIfQueued(_ client: CoveyClient, _ id: MachineID) async throws {
        // A short wait is not worth a call or a line.
        try await Task.sleep(for: .seconds(2))
        guard !global.quiet, !tty else { return }
        let machine = try await client.machines.watchUntil(id) {
            $0.status.queuedStart != nil || $0.status.runGeneration > 0
        }
        if let machine, let queued = machine.status.queuedStart {
            Standard.error("covey: vm \(machine.metadata.name): \(queued.message)\n")
        }
    }

    private func finishDetached(_ client: CoveyClient, _ made: Mutation<VirtualMachine>) async throws {
        let name = made.subject.metadata.name
        sayIfPending(made.subject)
        try await CreateWait(goal: wait ?? .created, limit: timeout, quiet: global.quiet)
            .wait(client, made)
        let now = wait == nil ? made.subject : try await client.machines.get(name)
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
        let notice = Task { try await sayIfQueued(client, made.metadata.id) }
        defer { notice.cancel() }
        guard made.spec.program != nil else { return try await followConsole(client, made) }
        let relay = ProgramRelay(interactive: interactive, terminal: tty, detachKeys: detachKeys, forwardsHangup: true)
        let end: ProgramRelay.End
        do {
            end = try await relay.relay { source, output in
                try await client.execs.attach(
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
            if let now = try await EffectWait(client: client).runEnded(made), Self.restarts(now) {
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
            try await client.execs.logs(id, console: true, follow: true) { try await output(.stdout($0.bytes)) }
            return nil
        }
        guard end == .program(nil) else {
            try await cleanUp(client, id)
            return ErrorCode.cancelled.exitCode
        }
        do {
            let last = try await client.machines.get(id)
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
            let asked = try await client.machines.delete(id, force: true)
            try await EffectWait(client: client).deleted(asked.subject)
        } catch let error as CoveyError where error.code == .notFound {
            // The daemon was faster.
        }
    }

    private func giveUp(_ client: CoveyClient, _ id: String, _ operation: Operation?) async throws {
        if let operation {
            do {
                _ = try await client.operations.cancel(operation.metadata.id.description)
            } catch let error as CoveyError where error.code == .conflict {
                // It has started in the meantime.
            }
        }
        try await cleanUp(client, id)
    }
}
