internal import ArgumentParser

/// `covey vm`.
struct VMCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "vm", abstract: "Manage VMs.", discussion: "Example: covey vm ls",
        groupedSubcommands: [
            CommandGroup(
                name: "Lifecycle",
                subcommands: [
                    VMCreateCommand.self, VMStartCommand.self, VMStopCommand.self, VMRestartCommand.self,
                    VMKillCommand.self, VMPauseCommand.self, VMSuspendCommand.self, VMResumeCommand.self,
                    VMMigrateCommand.self, VMRemoveCommand.self, VMPruneCommand.self,
                ]),
            CommandGroup(
                name: "Status",
                subcommands: [
                    VMListCommand.self, VMInspectCommand.self, VMExplainCommand.self, VMStatsCommand.self,
                    VMPortsCommand.self, VMConnectionsCommand.self, VMTimelineCommand.self, VMWaitCommand.self,
                ]),
            CommandGroup(
                name: "Update", subcommands: [VMSetCommand.self, VMRenameCommand.self, VMProtectCommand.self]),
            CommandGroup(name: "Copy", subcommands: [VMCloneCommand.self, ForkCommand.self]),
        ])
}
