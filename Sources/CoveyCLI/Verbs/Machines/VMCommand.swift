internal import ArgumentParser

/// `covey vm`.
struct VMCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "vm", abstract: "Manage VMs.", discussion: "Example: covey vm ls",
        subcommands: [
            VMCreateCommand.self, VMStartCommand.self, VMStopCommand.self, VMKillCommand.self, VMRestartCommand.self,
            VMRemoveCommand.self, VMListCommand.self, VMInspectCommand.self, VMWaitCommand.self,
            VMTimelineCommand.self, VMExplainCommand.self, VMSetCommand.self, VMRenameCommand.self,
            VMPortsCommand.self, VMStatsCommand.self, VMCloneCommand.self, ForkCommand.self, VMProtectCommand.self,
            VMPauseCommand.self, VMResumeCommand.self, VMSuspendCommand.self, VMPruneCommand.self,
        ])
}
