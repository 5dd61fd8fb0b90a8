internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm restart`.
struct VMRestartCommand: MachineVerb {
    static let configuration = CommandConfiguration(
        commandName: "restart", abstract: "Restart VMs.", discussion: "Example: covey vm restart web")

    @OptionGroup var global: GlobalOptions

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    @Option(name: .shortAndLong, help: "Time to wait for the guest to stop before killing it, such as 30s.")
    var time: GracePeriod?

    @Argument(help: "The VMs.")
    var vms: [String]

    func ask(_ client: CoveyClient, _ name: String) async throws -> Mutation<VirtualMachine> {
        if let time {
            guard try await !client.machines.get(name).spec.removeWhenStopped else {
                throw CoveyError(
                    .conflict, "-t stops vm \(name) first, which would delete it because it was run with --rm",
                    remedy: "covey vm set \(name) --stop-timeout \(time.duration.text) && covey restart \(name)")
            }
            let stop = try await client.machines.stop(name, timeout: time.duration)
            try await client.finishShowing(stop.operation, quiet: global.quiet, limit: timeout?.duration)
        }
        return try await client.machines.restart(name)
    }
}
