internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm ls`.
struct VMListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List VMs.", discussion: "Example: covey vm ls -l tier=web",
        aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    @Option(name: [.customShort("l"), .customLong("label")], help: "List only VMs with the label KEY=VALUE.")
    var labels: [KeyValue] = []

    func perform(with client: CoveyClient) async throws {
        let machines = try await client.machines.list(labels: labels.map)
        try global.printed.list(machines, try await MachineColumns.columns(for: machines, of: client)) {
            $0.metadata.name
        }
    }
}
