internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm kill`.
struct VMKillCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "kill", abstract: "Kill VMs, or send a signal to their commands.",
        discussion: "Example: covey vm kill --signal HUP web")

    @OptionGroup var global: GlobalOptions

    @Option(name: .shortAndLong, help: "Signal to send to the VM's command; KILL kills the VM.")
    var signal: SignalArgument?

    @Argument(help: "The VMs.")
    var vms: [String]

    func perform() async throws -> Int32 {
        try await global.connect { client in
            try await forEach(vms) { name in
                // A signal that nothing survives needs no guest to deliver it.
                let number = signal?.number == 9 ? nil : signal?.number
                let asked = try await client.killMachine(name, signal: number)
                try await client.finishShowing(asked.operation, quiet: global.quiet)
                let effects = EffectWait(client: client)
                if asked.operation != nil, asked.subject.spec.removeWhenStopped {
                    try await effects.runEnded(asked.subject)
                }
                try global.printed.mutated(try await effects.current(asked.subject), name: name)
            }
        }
    }
}
