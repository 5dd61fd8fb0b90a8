import CoveyModel
import CoveySystem
import Glibc
import Testing

/// The steps of ``ClusterTests`` for the Docker API. They use its image `site`, and call the socket of node c.
struct ContainerSteps {
    let cluster: LocalCluster

    private var c: LocalCluster.Host { cluster.c }

    func run() async throws {
        #expect(try await create("box", volumes: ["box-data"]).contains(#""Warnings":[]"#))
        #expect(try await c.owner(of: "box").name == "c")
        try await post("containers/box/start")
        try await c.awaitResponses("\(c.address):28080", ["box"])
        try await c.succeed("vm", "set", "box", "--ha", "--replicate", "1h")
        try await c.succeed("vm", "migrate", "box", "--to", "b")
        try await c.awaitResponses("\(cluster.b.address):28080", ["box"])
        try await pingFromGuest()

        // Compose creates the replacement while the old container has the volume and the port.
        #expect(try await create("next", volumes: ["box-more", "box-data"]).contains("the container is on node b"))
        #expect(try await c.owner(of: "next").name == "b")
        try await c.succeed("rm", "-f", "box", "next")
        try await c.succeed("volume", "rm", "box-data", "box-more")
    }

    private func create(_ name: String, volumes: [String]) async throws -> String {
        let binds = volumes.map { "\($0):/\($0)" } + ["/var/run/docker.sock:/docker.sock"]
        let body = """
            {"Image": "site", "Cmd": ["sh", "-c", "echo box > /www/index.html; exec httpd -f -h /www"],
            "HostConfig": {"Memory": 268435456, "Binds": \(binds), "PortBindings": {"80/tcp": [{"HostPort": "28080"}]}}}
            """
        return try await post("containers/create?name=\(name)", body)
    }

    @discardableResult
    private func post(_ path: String, _ body: String = "") async throws -> String {
        let outcome = try await runProgram(
            "curl",
            [
                "-sS", "--fail-with-body", "--noproxy", "*", "--unix-socket", "\(c.root)/covey-docker.sock", "--json",
                body,
                "http://docker/\(path)",
            ])
        try #require(outcome.code == 0, "\(outcome)")
        return outcome.text
    }

    /// Only the container's own node relays its Docker socket.
    private func pingFromGuest() async throws {
        let log = "\(cluster.directory)/docker-forward.log"
        let tunnel = try Child(
            [cluster.programs.covey, "port-forward", "box", "0:/docker.sock"], environment: c.environment, log: log)
        defer { try? tunnel.send(SIGKILL) }
        try await eventually("the forward listens") { try readText(log).contains("->") }
        let address = try readText(log).prefix { $0 != " " }
        try await eventually("the guest reaches the Docker API", within: .seconds(120)) {
            try await runProgram("curl", ["-s", "-m", "20", "--noproxy", "*", "\(address)/_ping"]).text == "OK"
        }
    }
}
