internal import ArgumentParser
internal import CoveyModel
internal import CoveySystem

/// The command line: parses, runs one verb and answers the exit code.
package enum CommandLineProgram {
    /// What is done to a root whose daemon does not run; nil where this program cannot.
    @TaskLocal static var offline: OfflineActions?

    /// Runs the verb that the arguments name.
    ///
    /// - Parameters:
    ///   - arguments: Without the program's name.
    ///   - offline: What is done to a root whose daemon does not run.
    /// - Returns: The exit code of the command line's table.
    package static func run(
        arguments: [String], offline: OfflineActions? = nil
    ) async -> Int32 {
        await WorkClock.$load.withValue(.measured) { await $offline.withValue(offline) { await run(arguments) } }
    }

    /// Runs a verb inside another program. `write` gets what it prints, with the descriptor that it is for.
    package static func run(arguments: [String], write: @escaping @Sendable (Int32, String) -> Void) async -> Int32 {
        await Standard.$redirection.withValue(Standard.Redirection(write: write)) { await run(arguments) }
    }

    /// Reports an argument of this process that is not UTF-8, whose bytes Swift would replace silently.
    ///
    /// - Returns: The exit code of a usage error; nil if all arguments are valid.
    package static func refuseArgumentsThatAreNotText() -> Int32? {
        for index in 1..<max(1, Int(CommandLine.argc)) {
            guard let raw = CommandLine.unsafeArgv[index], String(validatingCString: raw) == nil else { continue }
            let error = CoveyError(
                .invalid, "argument \(index) is not valid UTF-8",
                remedy: "pass such bytes through standard input or a file, or let the guest's shell produce them")
            Standard.error(ErrorText.lines(error))
            return error.code.exitCode
        }
        return nil
    }

    private static func run(_ arguments: [String]) async -> Int32 {
        if let plain = MachineExec.plain(arguments) { return await plain.execute() }
        if let plain = MachineRun.plain(arguments) { return await plain.execute() }
        if let plain = ForkCommand.plain(arguments) { return await plain.execute() }
        if let plain = SnapshotRestoreCommand.plain(arguments) { return await plain.execute() }
        // The parser would first build the options of every command.
        if arguments == ["--version"] {
            Standard.output("\(CoveyVersion.current)\n")
            return 0
        }
        var command: any ParsableCommand
        do { command = try Invocation(arguments).parse() } catch { return refused(error, arguments) }
        do {
            if let verb = command as? any Verb { return await verb.execute() }
            if var asynchronous = command as? any AsyncParsableCommand {
                try await asynchronous.run()
            } else {
                try command.run()
            }
            return 0
        } catch let error as CoveyError {
            Standard.error(ErrorText.lines(error))
            return error.code.exitCode
        } catch let error as SystemError {
            Standard.error(ErrorText.lines(error.coveyError))
            return error.coveyError.code.exitCode
        } catch { return refused(error, []) }
    }

    /// What the parser says: help is an answer, anything else a usage error.
    private static func refused(_ error: any Error, _ arguments: [String]) -> Int32 {
        if let code = error as? ExitCode { return code.rawValue }
        let text = RootCommand.fullMessage(for: error)
        guard RootCommand.exitCode(for: error) != .success else {
            Standard.output(text.isEmpty ? "" : text + "\n")
            return 0
        }
        let advice = UsageAdvice(arguments)
        var hints = advice.hints
        if advice.suggestion == nil {
            // The parser's message has the help of the option in question, which says what form it takes.
            for line in text.split(separator: "\n") where line.hasPrefix("Help:") && advice.problem == nil {
                hints.append(InputText.trimmed(String(line.dropFirst("Help:".count))))
            }
            hints.append("see '\((["covey"] + advice.path).joined(separator: " ")) --help'")
        }
        let problem = (error as? CoveyError)?.message ?? advice.problem ?? RootCommand.message(for: error)
        Standard.error("error: \(problem)\n" + hints.map { "hint: \($0)\n" }.joined())
        return 2
    }
}

/// `covey`.
struct RootCommand: AsyncParsableCommand {
    static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "covey", abstract: "Run microVMs as easily as processes.",
            discussion: "Example: covey run debian cat /etc/os-release", version: CoveyVersion.current,
            groupedSubcommands: [
                CommandGroup(
                    name: "Common",
                    subcommands: [
                        RunCommand.self, PsCommand.self, VMStartCommand.self, VMStopCommand.self, VMRestartCommand.self,
                        VMKillCommand.self, VMRemoveCommand.self, ForkCommand.self, ImagesCommand.self,
                        ImagePullCommand.self, BuildCommand.self,
                    ]),
                CommandGroup(
                    name: "Access",
                    subcommands: [
                        ExecCommand.self, AttachCommand.self, ConsoleCommand.self, SSHCommand.self,
                        SSHConfigCommand.self, SSHProxyCommand.self, SSHKnownHostsCommand.self, CopyCommand.self,
                        PortForwardCommand.self,
                    ]),
                CommandGroup(
                    name: "Monitoring",
                    subcommands: [
                        LogsCommand.self, InspectCommand.self, VMStatsCommand.self, TopCommand.self, EventsCommand.self,
                    ]),
                CommandGroup(
                    name: "Resource",
                    subcommands: [
                        VMCommand.self, ImageCommand.self, KernelCommand.self, RegistryCommand.self, VolumeCommand.self,
                        NetworkCommand.self, SnapshotCommand.self, BackupCommand.self, PoolCommand.self,
                        TaskCommand.self, WorkspaceCommand.self, SecretCommand.self, ServiceCommand.self,
                    ]),
                CommandGroup(name: "Stack", subcommands: [ApplyCommand.self, ExportCommand.self, StackCommand.self]),
                CommandGroup(name: "Cluster", subcommands: [ClusterCommand.self, NodeCommand.self]),
                CommandGroup(
                    name: "Team",
                    subcommands: [
                        LoginCommand.self, ContextCommand.self, AuthCommand.self, TenantCommand.self,
                        APITokenCommand.self, RoleCommand.self, QuotaCommand.self, AuditCommand.self,
                        UICommand.self, DockerCommand.self, E2BCommand.self, MCPCommand.self,
                    ]),
                CommandGroup(
                    name: "System",
                    subcommands: [
                        OperationCommand.self, SystemCommand.self, ConfigCommand.self,
                        DoctorCommand.self, TrashCommand.self, VersionCommand.self, CompletionCommand.self,
                        DaemonCommand.self,
                    ]),
            ])
    }
}
