internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm wait`.
struct VMWaitCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "wait",
        abstract: "Wait until a VM is running, ready, stopped or deleted, or its command exits.",
        discussion: """
            With --for exit, prints the exit code of the VM's command and exits with the same code.

            Example: covey vm wait web --for stopped --timeout 10m
            """)

    @OptionGroup var global: GlobalOptions

    @Option(name: .customLong("for"), help: "State to wait for.")
    var goal: WaitGoal

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    @Argument(help: "The VM.")
    var vm: String

    func perform(with client: CoveyClient) async throws -> Int32 {
        guard let machine = try await MachineWait(goal: goal, limit: timeout?.duration).wait(client, vm) else {
            if global.printed.format != .json && global.printed.format != .yaml { Standard.output(vm + "\n") }
            return 0
        }
        guard goal == .exit, let code = machine.status.exitCode else {
            try global.printed.mutated(machine, name: machine.metadata.name)
            return 0
        }
        let ended = try await EffectWait(client: client).runEnded(machine) ?? machine
        if global.printed.format == .table {
            Standard.output("\(code)\n")
        } else {
            try global.printed.mutated(ended, name: machine.metadata.name)
        }
        return code
    }
}
