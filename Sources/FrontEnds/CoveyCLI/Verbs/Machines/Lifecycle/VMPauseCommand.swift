internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm pause`.
struct VMPauseCommand: MachineVerb {
    static let configuration = CommandConfiguration(
        commandName: "pause", abstract: "Pause VMs.",
        discussion: """
            A paused VM keeps its memory and connections. New exec, cp and ssh sessions are refused, and open ones \
            wait until it resumes. It stays paused across daemon restarts. stop, kill and rm still work.

            Example: covey vm pause web
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    @Argument(help: "The VMs.")
    var vms: [String]

    func ask(_ client: CoveyClient, _ name: String) async throws -> Mutation<VirtualMachine> {
        try await client.machines.pause(name)
    }
}
