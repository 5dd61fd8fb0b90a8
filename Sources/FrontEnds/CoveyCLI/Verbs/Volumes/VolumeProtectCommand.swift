internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey volume protect`.
struct VolumeProtectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "protect", abstract: "Protect volumes from deletion.",
        discussion: """
            No command or TTL removes a protected volume, and no restore replaces it. --off removes the protection.

            Example: covey volume protect data
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Remove the protection.")
    var off = false

    @Argument(help: "The volumes.")
    var volumes: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(volumes) { name in
            let volume = try await client.volumes.protect(name, off: off)
            try global.printed.mutated(volume, name: volume.metadata.name)
        }
    }
}
