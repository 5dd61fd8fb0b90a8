internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm start`.
struct VMStartCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "start", abstract: "Start VMs.",
        discussion: """
            A suspended VM resumes from its saved memory.

            Example: covey vm start web
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "What to wait for: created, running or ready.")
    var wait: CreateGoal = .ready

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    @Flag(help: "Boot the kernel: use no boot template, and discard the memory of a suspended VM.")
    var cold = false

    @Argument(help: "The VMs.")
    var vms: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(vms) { name in
            let asked = try await client.machines.start(name, cold: cold)
            await client.warnOfSeparateLocks(asked.subject)
            try await CreateWait(goal: wait, limit: timeout?.duration, quiet: global.quiet).wait(client, asked)
            await CredentialReceipt.renew(in: name, client)
            try global.printed.mutated(try await EffectWait(client: client).current(asked.subject), name: name)
        }
    }
}
