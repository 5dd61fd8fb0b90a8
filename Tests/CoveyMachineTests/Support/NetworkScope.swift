import Testing

/// Gives the tests of a suite one host with a ``TestNetwork``, so that they share its boot template.
struct NetworkScope: SuiteTrait, TestScoping {
    struct Fixture: Sendable {
        let host: TestHost
        let network: TestNetwork
    }

    @TaskLocal static var current: Fixture?

    /// Runs a test on the host, without the VMs of earlier tests.
    static func use(_ body: (TestHost, TestNetwork) async throws -> Void) async throws {
        let fixture = try #require(NetworkScope.current)
        try await fixture.host.removeMachines()
        try await body(fixture.host, fixture.network)
    }

    func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
    ) async throws {
        try await NetworkTests.with { host, network in
            try await Self.$current.withValue(Fixture(host: host, network: network), operation: function)
        }
    }
}
