internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm migrate`.
struct VMMigrateCommand: MachineVerb {
    static let configuration = CommandConfiguration(
        commandName: "migrate", abstract: "Move VMs to another node, with their disks and volumes.",
        discussion: """
            A running VM is copied while it runs, and pauses only briefly: its processes and its connections to other \
            VMs continue. With --mode suspend it pauses for the whole copy. With --mode cold it is shut down, and \
            boots on the other node. After a failure or Ctrl-C it continues where it was.

            Example: covey vm migrate db --to berlin-2
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "The node to move to (default: the scheduler's choice).")
    var to: String?

    @Option(help: "How to move a running VM.")
    var mode = MigrationMode.auto

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    @Argument(help: "The VMs.")
    var vms: [String]

    func ask(_ client: CoveyClient, _ name: String) async throws -> Mutation<VirtualMachine> {
        let asked = try await client.machines.migrate(name, to: to, mode: mode)
        if let reason = asked.notLive {
            Standard.error("covey: \(name) cannot move live: \(reason); using --mode \(asked.mode.rawValue)\n")
        }
        if !global.quiet { Standard.error("covey: moving \(name) to node \(asked.node)\n") }
        return asked.mutation
    }
}
