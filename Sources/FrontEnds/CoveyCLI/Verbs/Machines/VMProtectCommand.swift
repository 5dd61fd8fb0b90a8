internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm protect`.
struct VMProtectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "protect", abstract: "Protect VMs from deletion, including forced deletion.",
        discussion: """
            All other commands still work on a protected VM. `vm inspect` shows the protection, and --off removes it.

            Example: covey vm protect web
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Remove the protection.")
    var off = false

    @Argument(help: "The VMs.")
    var vms: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(vms) { name in
            var change = MachineChange()
            change.protected = !off
            let machine = try await client.machines.update(name, change)
            try global.printed.mutated(machine, name: machine.metadata.name)
        }
    }
}
