internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm resume`.
struct VMResumeCommand: MachineVerb {
    static let configuration = CommandConfiguration(
        commandName: "resume", abstract: "Resume paused or suspended VMs.",
        discussion: """
            Processes continue from where they were paused, and the guest's clock is corrected.

            Example: covey vm resume web
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    @Argument(help: "The VMs.")
    var vms: [String]

    func ask(_ client: CoveyClient, _ name: String) async throws -> Mutation<VirtualMachine> {
        try await client.machines.resume(name)
    }
}
