internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm rename`.
struct VMRenameCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rename", abstract: "Rename a VM.",
        discussion: """
            The VM can be running. Its DNS name changes from OLD.vm to NEW.vm, and its host name is updated.

            Example: covey vm rename web shop
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The VM.")
    var old: String

    @Argument(help: "New name: up to 128 letters, digits, underscores, dots and hyphens.")
    var new: String

    func perform(with client: CoveyClient) async throws {
        let machine = try await client.machines.rename(old, to: new)
        try global.printed.mutated(machine, name: machine.metadata.name)
    }
}
