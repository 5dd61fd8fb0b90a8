internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm suspend`.
struct VMSuspendCommand: MachineVerb {
    static let configuration = CommandConfiguration(
        commandName: "suspend", abstract: "Suspend VMs to disk.",
        discussion: """
            A suspended VM uses no memory or CPU. start and resume restore it, even after a host reboot, and correct \
            its clock. VMs with --share cannot be suspended.

            Example: covey vm suspend web
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    @Argument(help: "The VMs.")
    var vms: [String]

    func ask(_ client: CoveyClient, _ name: String) async throws -> Mutation<VirtualMachine> {
        try await client.machines.suspend(name)
    }
}
