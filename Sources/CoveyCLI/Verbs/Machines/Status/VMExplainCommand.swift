internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm explain`.
struct VMExplainCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "explain", abstract: "Explain a VM's current state and suggest next steps.",
        discussion: "Example: covey vm explain web")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The VM.")
    var vm: String

    func perform() async throws -> Int32 {
        try await global.connect { client in
            let machine = try await client.machine(vm)
            let filter = EventFilter(machine: machine.metadata.id.description)
            let explanation = MachineExplanation(
                machine, images: try await client.listImages(), kernels: try await client.listKernels(),
                operations: try await client.listOperations(), events: try await client.listEvents(filter),
                nodes: machine.status.unscheduled == nil ? [] : try await client.explainPlacement(of: vm))
            switch global.printed.format {
            case .table: Standard.output(explanation.text)
            case .json, .yaml, .name: try global.printed.object(explanation, name: explanation.name)
            }
            return 0
        }
    }
}
