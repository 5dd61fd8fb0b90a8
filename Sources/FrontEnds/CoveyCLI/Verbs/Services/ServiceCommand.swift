internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey service`.
struct ServiceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "service", abstract: "Keep replicas of a VM running, and update them without downtime.",
        discussion: "Example: covey service ls",
        subcommands: [
            ServiceCreateCommand.self, ServiceUpdateCommand.self, ServiceRollbackCommand.self, ServiceListCommand.self,
            ServiceInspectCommand.self, ServiceLogsCommand.self, ServiceRemoveCommand.self,
        ])
}

/// `covey service ls`.
private struct ServiceListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List services.",
        discussion: """
            To list a service's VMs: covey vm ls -l covey.service=NAME

            Example: covey service ls
            """, aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        let columns: [Column<ReplicatedService>] = [
            Column("NAME") { $0.metadata.name },
            Column("IMAGE") { $0.spec.current.machine.image },
            Column("VERSION") { "\($0.spec.current.number)" },
            Column("READY") { "\($0.status.ready)/\($0.spec.replicas)" },
            Column("STATE") { $0.status.phase.rawValue },
            Column("PORTS") { service in
                let ports = service.spec.current.machine.hostPorts.map(\.description)
                return ports.isEmpty ? "-" : ports.prefix(3).joined(separator: ",") + (ports.count > 3 ? ",…" : "")
            },
            Column("MESSAGE") { $0.status.message ?? $0.spec.failure ?? "-" },
        ]
        try global.printed.list(try await client.services.list(), columns) { $0.metadata.name }
    }
}

/// `covey service inspect`.
private struct ServiceInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show a service with its versions and replicas.",
        discussion: "Example: covey service inspect web")

    @OptionGroup var global: GlobalOptions
    @Argument(help: "The service.") var service: String

    func perform(with client: CoveyClient) async throws {
        let found = try await client.services.get(service)
        try global.printed.object(found, name: found.metadata.name)
    }
}

/// `covey service rm`.
private struct ServiceRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete services and their replicas. Volumes are kept.",
        discussion: "Example: covey service rm web", aliases: ["delete"])

    @OptionGroup var global: GlobalOptions
    @Flag(name: .shortAndLong, help: "Return without waiting for completion.") var detach = false
    @Argument(help: "The services.") var services: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(services) { name in
            let service = try await client.services.delete(name)
            if !detach { try await ServiceWait(client: client, quiet: true).wait(for: service) }
            try global.printed.mutated(service, name: service.metadata.name)
        }
    }
}
