internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm inspect`.
struct VMInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show the details of a VM.",
        discussion: "Example: covey vm inspect -o json web")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The VM.")
    var vm: String

    func perform(with client: CoveyClient) async throws {
        let machine = try await client.machines.get(vm)
        // Comments of YAML, for people.
        if global.printed.format == .table {
            for line in machine.lineage { Standard.output("# \(line)\n") }
        }
        try global.printed.object(machine, name: machine.metadata.name)
    }
}
