internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm clone`.
struct VMCloneCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "clone", abstract: "Create a VM from a copy of a stopped VM's disk.",
        discussion: """
            The clone gets its own name, addresses, SSH host keys and machine ID. Published ports are not copied, and a VM \
            with a writable volume is refused. The clone stays stopped unless --start is given.

            Example: covey vm stop web && covey vm clone web shop --start
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Start the clone and wait until it is ready.")
    var start = false

    @Flag(help: "Clone a VM that has writable volumes, and leave those out.")
    var withoutVolumes = false

    @Argument(help: "The VM.")
    var vm: String

    @Argument(help: "Name of the clone: up to 128 letters, digits, underscores, dots and hyphens.")
    var new: String

    func perform(with client: CoveyClient) async throws {
        let made = try await client.machines.clone(vm, as: new, withoutVolumes: withoutVolumes)
        try await client.finishShowing(made.mutation.operation, quiet: global.quiet)
        if !global.quiet {
            for sentence in made.left { Standard.error("covey: not copied: \(sentence)\n") }
        }
        let id = made.mutation.subject.metadata.id.description
        if start {
            let started = try await client.machines.start(id)
            try await client.finishShowing(started.operation, quiet: global.quiet)
        }
        try global.printed.mutated(try await client.machines.get(id), name: new)
    }
}
