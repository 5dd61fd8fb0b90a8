internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm explain`.
struct VMExplainCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "explain", abstract: "Explain a VM's current state and suggest next steps.",
        discussion: "Example: covey vm explain web")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The VM.")
    var vm: String

    func perform(with client: CoveyClient) async throws {
        let machine = try await client.machines.get(vm)
        let filter = EventFilter(machine: machine.metadata.id.description)
        let explanation = MachineExplanation(
            machine, images: try await client.images.list(), kernels: try await client.kernels.list(),
            operations: try await client.operations.list(), events: try await client.events.list(filter),
            nodes: machine.status.unscheduled == nil ? [] : try await client.nodes.explainPlacement(of: vm))
        switch global.printed.format {
        case .table: Standard.output(explanation.text)
        case .json, .yaml, .name: try global.printed.object(explanation, name: explanation.name)
        }
    }
}
