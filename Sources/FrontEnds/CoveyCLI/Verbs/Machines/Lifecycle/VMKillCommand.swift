internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm kill`.
struct VMKillCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "kill", abstract: "Kill VMs, or send a signal to their commands.",
        discussion: """
            The guest kills its processes and flushes its disks. One that does not respond is powered off after 5 seconds.

            Example: covey vm kill --signal HUP web
            """)

    @OptionGroup var global: GlobalOptions

    @Option(name: .shortAndLong, help: "Signal to send to the VM's command; KILL kills the VM.")
    var signal: SignalArgument?

    @Flag(help: "Cut the power at once. Writes that the guest has not synced are lost.")
    var powerOff = false

    @Argument(help: "The VMs.")
    var vms: [String]

    func validate() throws {
        if powerOff, signal != nil { throw ValidationError("--power-off cannot be used with --signal") }
    }

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(vms) { name in
            let number = signal?.number == 9 ? nil : signal?.number
            let asked = try await client.machines.kill(name, signal: number, powerOff: powerOff)
            try await client.finishShowing(asked.operation, quiet: global.quiet)
            let effects = EffectWait(client: client, isRequired: true)
            if asked.operation != nil, asked.subject.spec.removeWhenStopped {
                try await effects.runEnded(asked.subject)
            }
            try global.printed.mutated(try await effects.current(asked.subject), name: name)
        }
    }
}
