internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm rm`.
struct VMRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete VMs and their disks.", discussion: "Example: covey vm rm -f web",
        aliases: ["delete"])

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Delete VMs even if they are running. Their volumes and shares are flushed.")
    var force = false

    @Flag(help: "Also delete their anonymous volumes.") var volumes = false

    @Flag(help: "Delete a workspace's disk at once, without the trash.") var purge = false

    @Argument(help: "The VMs.")
    var vms: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(vms) { name in
            let asked = try await client.machines.delete(name, force: force, purge: purge)
            try await global.finish(deletion: asked.operation, with: client)
            if volumes { global.show(notes: try await client.volumes.deleteAnonymous(of: asked.subject)) }
            try global.printed.mutated(asked.subject, name: name)
        }
    }
}
