import CoveyModel
import CoveySystem
import Testing

@Suite("A service on one host", .tags(.machine), .sharedHost)
struct ServiceTests {
    private static let stack = """
        stack: shop
        services:
          web:
            image: busybox
            command: [sh, -c, "echo $TEXT $COVEY_REPLICA; exec sleep 600"]
            env: { TEXT: old }
            minReady: 0s

        """

    @Test("a stack creates, exports, updates and prunes it")
    func stack() async throws {
        let host = try await TestHost.current()
        let file = "\(host.folder)/services.yaml"
        @discardableResult
        func apply(_ text: String) async throws -> String {
            try writeFileAtomically(file, Array(text.utf8), mode: 0o644)
            return try await host.succeed("apply", "-f", file, "--prune", limit: .seconds(180)).text
        }
        try await apply(Self.stack)
        #expect(try await apply(host.succeed("export", "--stack", "shop").text).contains("keep"))
        try await apply(Self.stack.replacing("old", with: "new"))
        let replicas = try await host.succeed("vm", "ls", "-l", "covey.service=web", "-q").lines
        try #require(replicas.count == 1)
        try await eventually("the new replica has printed") {
            try await host.succeed("service", "logs", "web").text == "\(replicas[0]) | new 1\n"
        }
        let refused = try await host.run("vm", "set", replicas[0], "--cpus", "2")
        #expect(refused.code == 4 && refused.error.contains("covey service update web"), "\(refused)")
        try await apply("stack: shop\n")
        #expect(try await host.isGone(replicas[0]))
    }
}
