internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey volume unprotect`.
struct VolumeUnprotectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "unprotect", abstract: "End the replication or the backups that a volume has kept from a VM.",
        discussion: """
            A volume keeps its replica and its backup schedule when its VM is deleted, for the next VM that writes to it.

            Example: covey volume unprotect data --replica --backups
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Give up the volume's copy on another node.")
    var replica = false

    @Flag(help: "Remove the backup schedule, and keep existing backups.")
    var backups = false

    @Argument(help: "The volume.")
    var volume: String

    func validate() throws {
        guard replica || backups else {
            throw ValidationError(
                "specify --replica, --backups or both; to allow deletion, use covey volume protect --off")
        }
    }

    func perform(with client: CoveyClient) async throws {
        let changed = try await client.volumes.unprotect(volume, replica: replica, backups: backups)
        try global.printed.mutated(changed, name: changed.metadata.name)
    }
}
