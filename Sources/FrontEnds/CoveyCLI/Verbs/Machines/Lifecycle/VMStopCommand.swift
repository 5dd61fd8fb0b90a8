internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm stop`.
struct VMStopCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "stop", abstract: "Stop VMs.", discussion: "Example: covey vm stop --timeout 30s web")

    @OptionGroup var global: GlobalOptions

    @Option(
        name: [.short, .long, .customLong("time")],
        help: "Time to wait for the guest to stop before killing it, such as 30s.")
    var timeout: GracePeriod?

    @Flag(name: .shortAndLong, help: "Kill the VM's processes, as covey vm kill does.")
    var force = false

    @Argument(help: "The VMs.")
    var vms: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(vms) { name in
            let asked = try await client.machines.stop(name, timeout: timeout?.duration, force: force)
            try await client.finishShowing(asked.operation, quiet: global.quiet)
            let effects = EffectWait(client: client, isRequired: true)
            if asked.operation != nil, asked.subject.spec.removeWhenStopped {
                try await effects.runEnded(asked.subject)
            }
            try global.printed.mutated(try await effects.current(asked.subject), name: name)
        }
    }
}
