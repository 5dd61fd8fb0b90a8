internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// What `covey exec VM COMMAND` does, apart from how its command line was read.
struct MachineExec: Action {
    var global: GlobalOptions
    var vm: String
    var program: Program
    var detach = false
    var detachKeys = DetachKeys.usual

    func exitCode(of error: CoveyError) -> Int32 { error.relayExitCode }

    func perform() async throws -> Int32 {
        try await global.connect { client in
            await CredentialReceipt.renew(in: vm, client)
            var program = program
            if program.terminal { program.environment.merge(MachineRun.terminalEnvironment) { own, _ in own } }
            guard detach else { return try await client.relay(program, in: vm, detachKeys).code }
            let id = CoveyClient.requestID()
            _ = try await client.execs.run(vm, program, detach: true, id: id) { _ in }
            try global.printed.mutated(ExecRecord(id: id, arguments: program.arguments, running: true), name: id)
            return 0
        }
    }

    /// The exec of a ``PlainLine``; nil for any other line, also a wrong one.
    static func plain(_ arguments: [String]) -> MachineExec? {
        let flags = ["-d", "--detach", "-i", "--interactive", "-t", "--tty"]
        guard arguments.first == "exec", let line = PlainLine(arguments.dropFirst(), flags: flags),
            let machine = line.target, line.hasTerminator || !["ls", "kill"].contains(machine), !line.command.isEmpty,
            !line.hasOptionAfterTarget
        else { return nil }
        var exec = MachineExec(global: line.global, vm: machine, program: Program(arguments: line.command))
        var environment = EnvironmentOptions()
        (environment.env, environment.envFile) = ([], [])
        for (name, value) in line.options {
            switch name {
            case "-d", "--detach": exec.detach = true
            case "-i", "--interactive": exec.program.standardInput = true
            case "-t", "--tty": exec.program.terminal = true
            case "-u", "--user": exec.program.user = value
            case "-w", "--workdir": exec.program.workingDirectory = value
            case "-e", "--env":
                guard let entry = EnvironmentEntry(argument: value) else { return nil }
                environment.env.append(entry)
            default: return nil
            }
        }
        do { exec.program.environment = try environment.variables() } catch { return nil }
        return exec
    }
}
