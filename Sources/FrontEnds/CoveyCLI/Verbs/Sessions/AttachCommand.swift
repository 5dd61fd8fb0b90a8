internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import Glibc

/// `covey attach`.
struct AttachCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "attach", abstract: "Attach to a process running in a VM.",
        discussion: """
            Buffered output is printed first, and a process with a terminal is asked to redraw. Several clients can \
            attach at once and share input and output. The window size follows the client that attached or resized \
            last.

            To detach and leave the process running, press the detach keys, press Ctrl-C twice (without a terminal), \
            or send SIGHUP.

            Example: covey attach web/01a20032
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(name: .customLong("no-stdin"), help: "Do not send standard input.")
    var noStandardInput = false

    @Option(name: .customLong("detach-keys"), help: "Key sequence that detaches from a terminal session.")
    var detachKeys = DetachKeys.usual

    @Argument(help: "The VM, or VM/EXEC for a process started by exec.")
    var target: ExecReference

    func exitCode(of error: CoveyError) -> Int32 { error.relayExitCode }

    func perform(with client: CoveyClient) async throws -> Int32 {
        let machine = try await client.machines.get(target.machine)
        let (exec, terminal) = try await found(client, machine)
        let takesInput = exec != ExecRecord.main || machine.spec.program?.standardInput != false
        var relay = ProgramRelay(interactive: !noStandardInput && takesInput, terminal: terminal)
        relay.detachKeys = detachKeys
        relay.replays = terminal
        let given = relay
        let end = try await relay.relay { source, output in
            try await client.execs.attach(
                target.machine, exec: exec, recent: terminal ? AttachCommand.recent : nil, size: given.size,
                source: source, output: output)
        }
        if exec == ExecRecord.main, case .program(.some) = end {
            try await EffectWait(client: client).runEnded(machine)
        }
        return try await end.code(in: target.machine, exec: exec, client)
    }

    /// What of a session's past is shown: enough for a screen, since a program that has one draws it anew.
    private static let recent: Int64 = 16 << 10

    /// The exec that is meant, by its id or the beginning of it, and whether it has a terminal.
    private func found(_ client: CoveyClient, _ machine: VirtualMachine) async throws -> (String, Bool) {
        guard let wanted = target.exec, wanted != ExecRecord.main else {
            return (ExecRecord.main, machine.spec.program?.terminal ?? false)
        }
        let record = try await client.exec(target.machine, beginning: wanted)
        return (record.id, record.terminal)
    }
}

extension CoveyClient {
    /// An exec by its id or the beginning of it. Errors: ``ErrorCode/notFound``; ``ErrorCode/conflict`` where several
    /// begin so.
    func exec(_ machine: String, beginning text: String) async throws -> ExecRecord {
        let all = try await execs.list(machine)
        if let record = all.first(where: { $0.id == text }) { return record }
        let fitting = all.filter { $0.id.hasPrefix(text) || $0.id.hasSuffix(text) }
        guard let record = fitting.first else {
            throw CoveyError.execNotFound(text, in: machine)
        }
        guard fitting.count == 1 else {
            throw CoveyError(
                .conflict, "\(fitting.count) processes in vm \(machine) match \(text)",
                remedy: "use a longer id: covey exec ls \(machine)")
        }
        return record
    }
}

extension CoveyClient {
    /// What to say where a machine does not run any more; nil where it does.
    fileprivate func end(of name: String) async throws -> CoveyError? {
        do {
            let machine = try await machines.get(name)
            switch machine.status.phase {
            case .pending, .scheduled, .running, .paused, .unknown: return nil
            case .preparing, .starting, .stopping, .stopped, .failed, .deleting:
                return CoveyError(
                    .unavailable, "vm \(name) stopped while the process was running",
                    remedy: "for details: covey vm inspect \(name)", cause: machine.status.lastError)
            }
        } catch let error as CoveyError where error.code == .notFound {
            return CoveyError(.unavailable, "vm \(name) was removed while the process was running")
        }
    }
}

extension ProgramRelay.End {
    /// The exit code, with a word on how to come back where the program goes on, or that the machine has ended under it.
    func code(in machine: String, exec: String, _ client: CoveyClient) async throws -> Int32 {
        switch self {
        case .program(let exit):
            if exit?.code == 128 + SIGKILL, exec != ExecRecord.main, let error = try await client.end(of: machine) {
                Standard.error("\n" + ErrorText.lines(error))
            }
            return exit?.code ?? 0
        case .gaveUp: return ErrorCode.cancelled.exitCode
        case .left(let byKeys):
            let name = exec == ExecRecord.main ? machine : "\(machine)/\(exec)"
            Standard.error("\ncovey: detached; reattach with: covey attach \(name)\n")
            return byKeys ? 0 : ErrorCode.cancelled.exitCode
        }
    }
}
