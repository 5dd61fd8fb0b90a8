internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// A verb that asks the same of each of some machines, one after the other, and waits until it is done.
protocol MachineVerb: Verb {
    var global: GlobalOptions { get }
    var timeout: DurationArgument? { get }
    var vms: [String] { get }

    /// Asks for it.
    func ask(_ client: CoveyClient, _ name: String) async throws -> Mutation<VirtualMachine>
}

extension MachineVerb {
    @_semantics("optimize.sil.specialize.generic.never")
    func perform() async throws -> Int32 {
        try await global.connect { client in
            try await forEach(vms) { name in
                let asked = try await ask(client, name)
                try await client.finishShowing(asked.operation, quiet: global.quiet, limit: timeout?.duration)
                try global.printed.mutated(try await EffectWait(client: client).current(asked.subject), name: name)
            }
        }
    }
}
