internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey docker`.
struct DockerCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "docker", abstract: "Use Docker's clients with Covey.", discussion: "Example: covey docker env",
        subcommands: [DockerEnvCommand.self, DockerCheckCommand.self])
}

/// `covey docker env`.
private struct DockerEnvCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "env", abstract: "Print the variables that point Docker's clients at this daemon.",
        discussion: """
            After eval "$(covey docker env)", docker, Compose and Testcontainers run each container as a VM.

            Example: covey docker env
            """)

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        guard let own = client.endpoint?.socket, client.tenant == "\(Tenant.standard)" else {
            throw CoveyError(
                .unsupported, "the Docker API serves the default tenant, on the daemon's host",
                remedy: "run this there, without --tenant")
        }
        let socket = DaemonEndpoint.dockerSocket(beside: own)
        guard CoveyClient.unreachable(.local(socket)) == nil else {
            throw CoveyError(
                .unavailable, "the daemon does not listen on \(socket)",
                remedy: "see its log, or restart it after an upgrade")
        }
        let host = "unix://\(socket)"
        try global.printed.mutated(
            ["DOCKER_HOST": host], name: "export DOCKER_HOST=\(host.shellQuoted)")
    }
}
