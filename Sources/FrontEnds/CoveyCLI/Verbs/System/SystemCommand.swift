internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey system`.
struct SystemCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "system", abstract: "Manage this node and its state.", discussion: "Example: covey system df",
        subcommands: [
            SystemDiskCommand.self, SystemBackupCommand.self, SystemRestoreCommand.self, SystemMoveCommand.self,
            SystemUninstallCommand.self, SystemLogLevelCommand.self,
            SystemBundleCommand.self, SystemShutdownCommand.self,
        ])
}

/// `covey system df`.
private struct SystemDiskCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "df", abstract: "Show the node's disk usage.",
        discussion: """
            RECLAIMABLE is space used by unused resources. Free images and blobs with `covey image prune --all`. \
            Delete unused kernels, unattached volumes and stopped VMs with their rm commands, and \
            superseded data with `covey trash purge --superseded`.

            Example: covey system df
            """)

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        let columns: [Column<DiskUsage>] = [
            Column("KIND") { $0.kind.rawValue }, Column("COUNT") { String($0.count) },
            Column("SIZE") { $0.size.rounded }, Column("ALLOCATED") { $0.allocated.rounded },
            Column("RECLAIMABLE") { $0.reclaimable.rounded },
        ]
        try global.printed.list(try await client.system.diskUsage(), columns) { $0.kind.rawValue }
    }
}
