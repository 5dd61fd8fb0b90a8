internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey exec`.
struct ExecCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "exec", abstract: "Run a command in a running VM.",
        discussion: """
            Exits with the command's exit code. With -t, the session outlives the client: detach with the detach keys, \
            and reattach with covey attach VM/EXEC. `exec ls VM` lists a VM's exec processes, and `exec kill VM/EXEC` \
            signals one.

            Example: covey exec -it web /bin/sh
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Forward standard input.")
    var interactive = false

    @Flag(name: .shortAndLong, help: "Allocate a terminal.")
    var tty = false

    @Flag(name: .shortAndLong, help: "Run in the background and print the exec id.")
    var detach = false

    @Option(name: .shortAndLong, help: "The user, as NAME, UID, NAME:GROUP or UID:GID.")
    var user: String?

    @OptionGroup var environment: EnvironmentOptions

    @Option(name: .shortAndLong, help: "The working directory (default: the VM's, or a workspace's checkout).")
    var workdir: String?

    @Option(name: .customLong("detach-keys"), help: "Key sequence that detaches from a terminal session.")
    var detachKeys = DetachKeys.usual

    @Option(
        name: .shortAndLong, help: "Signal for exec kill, such as KILL (default: HUP with a terminal, else TERM).")
    var signal: SignalArgument?

    @Argument(help: "The VM, or ls or kill.")
    var vm: String

    @Argument(help: "The VM after ls, or VM/EXEC after kill.")
    var listed: String?

    @Argument(parsing: .postTerminator, help: "The command and its arguments; -- is optional.")
    var command: [String] = []

    func exitCode(of error: CoveyError) -> Int32 {
        listed == nil ? error.relayExitCode : error.code.exitCode
    }

    func validate() throws {
        if let listed {
            guard ["ls", "kill"].contains(vm), command.isEmpty else {
                throw ValidationError("unexpected argument \"\(listed)\": put the command after --")
            }
        } else if command.isEmpty {
            throw ValidationError("no command to run; for a shell: covey exec -it \(vm) sh")
        }
        if listed != nil, vm == "kill", listed.flatMap({ ExecReference(argument: $0)?.exec }) == nil {
            throw ValidationError("specify the process as VM/EXEC")
        }
        if signal != nil, listed == nil || vm != "kill" {
            throw ValidationError("--signal is only valid with exec kill")
        }
    }

    func perform() async throws -> Int32 {
        if let listed { return vm == "kill" ? try await kill(listed) : try await list(listed) }
        return try await resolved().perform()
    }

    func resolved() throws -> MachineExec {
        let program = Program(
            arguments: command, environment: try environment.variables(), workingDirectory: workdir, user: user,
            terminal: tty, standardInput: interactive)
        return MachineExec(global: global, vm: vm, program: program, detach: detach, detachKeys: detachKeys)
    }

    private func kill(_ target: String) async throws -> Int32 {
        guard let reference = ExecReference(argument: target), let exec = reference.exec else { return 2 }
        return try await global.connect { client in
            var record = try await client.exec(reference.machine, beginning: exec)
            try await client.execs.signal(reference.machine, exec: record.id, signal?.number)
            if record.id == ExecRecord.main {
                // Its VM stops with it, and cannot be asked any more.
                try global.printed.mutated(record, name: record.id)
                return 0
            }
            // The default signal and KILL are meant to end the process. There is no watch of execs, so poll.
            let shouldExit = signal == nil || signal?.number == 9
            let deadline = ContinuousClock.now + .seconds(5)
            while let now = try await client.execs.list(reference.machine).first(where: { $0.id == record.id }) {
                record = now
                guard shouldExit, now.running else { break }
                guard ContinuousClock.now < deadline else {
                    Standard.error("warning: it is still running; force it with: covey exec kill -s KILL \(target)\n")
                    break
                }
                try await Task.sleep(for: .milliseconds(50))
            }
            try global.printed.mutated(record, name: record.id)
            return 0
        }
    }

    private func list(_ name: String) async throws -> Int32 {
        try await global.connect { client in
            let columns: [Column<ExecRecord>] = [
                Column("ID") { $0.id },
                Column("STATE") { record in
                    record.running ? "running" : record.exitCode.map { "exited (\($0))" } ?? "exited"
                },
                Column("STARTED") { $0.startedAt?.inSeconds ?? "-" },
                Column("USER") { $0.user ?? "-" },
                Column("TERMINAL") { $0.terminal ? "yes" : "no" },
                Column("COMMAND") { $0.arguments.joined(separator: " ") },
            ]
            try global.printed.list(try await client.execs.list(name), columns) { $0.id }
            return 0
        }
    }
}

extension CoveyClient {
    /// Runs a program in a machine with the caller's terminal and streams. Returns its exit code, or that of a user who
    /// left it running.
    func relay(
        _ program: Program, in vm: String, _ detachKeys: DetachKeys, id: String = CoveyClient.requestID()
    ) async throws -> (code: Int32, goesOn: Bool) {
        let relay = ProgramRelay(
            interactive: program.standardInput, terminal: program.terminal, detachKeys: detachKeys, forwardsHangup: true
        )
        let end = try await relay.relay { source, output in
            try await execs.run(vm, program, size: relay.size, id: id, source: source, output: output)
        }
        guard program.terminal else {
            guard case .program(let exit) = end else { return (ErrorCode.cancelled.exitCode, false) }
            return (exit?.code ?? 0, false)
        }
        let goesOn = if case .left = end { true } else { false }
        return (try await end.code(in: vm, exec: id, self), goesOn)
    }
}
