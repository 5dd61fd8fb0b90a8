import CoveyModel
import Testing

/// Gives a suite, or a test, a host that is started when it is first asked for. A leak afterwards is an issue.
struct HostScope: SuiteTrait, TestTrait, TestScoping {
    /// The text of its configuration file.
    var configuration = ""
    var networking = true
    var templates = true
    var shared: SharedHost?

    func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
    ) async throws {
        let scoped = ScopedHost(self)
        var failure: (any Error)?
        do { try await ScopedHost.$current.withValue(scoped, operation: function) } catch { failure = error }
        let problems = await scoped.end()
        if !problems.isEmpty { Issue.record("left behind: \(problems.joined(separator: "\n"))") }
        if let failure { throw failure }
    }
}

extension Trait where Self == HostScope {
    /// A host of its own.
    static var host: Self { HostScope() }
    /// A host of its own. ``TestHost``'s initializer explains the parameters.
    static func host(_ configuration: String = "", networking: Bool = true, templates: Bool = true) -> Self {
        HostScope(configuration: configuration, networking: networking, templates: templates)
    }
    /// The runner slot's host, with the default configuration. Its daemon, kernel, node and networks must stay as they are.
    static var sharedHost: Self { HostScope(shared: SharedHost.ofSlot) }
}

/// The host of a scope.
actor ScopedHost {
    @TaskLocal static var current: ScopedHost?

    private let scope: HostScope
    private var starting: Task<TestHost, any Error>?

    init(_ scope: HostScope) { self.scope = scope }

    /// The host, with a daemon and a kernel. Where it does not start, the next test tries once more.
    func host() async throws -> TestHost {
        let task = starting ?? Task { [scope] in try await Self.make(scope) }
        starting = task
        do { return try await task.value } catch {
            if starting == task { starting = nil }
            throw error
        }
    }

    private static func make(_ scope: HostScope) async throws -> TestHost {
        if let shared = scope.shared { return try await shared.acquire() }
        let host = try await TestHost(
            configuration: scope.configuration, networking: scope.networking, templates: scope.templates)
        do {
            try await host.startWithKernel()
        } catch {
            _ = await host.end()
            throw error
        }
        return host
    }

    func end() async -> [String] {
        guard let host = try? await starting?.value else { return [] }
        if let shared = scope.shared { return await shared.release() }
        return await host.end()
    }
}

extension TestHost {
    /// The host of this suite or test. Errors: ``ErrorCode/internalError`` outside of a ``HostScope``.
    static func current() async throws -> TestHost {
        guard let scoped = ScopedHost.current else { throw CoveyError(.internalError, "there is no host scope") }
        return try await scoped.host()
    }

    /// Runs a test with a further host, and ends it.
    static func with(
        configuration: String = "", in network: TestNetwork? = nil, store: Store = .ofRun, start: Bool = true,
        kernel: Bool = false, networking: Bool = true, templates: Bool = true, _ body: (TestHost) async throws -> Void
    ) async throws {
        let host = try await TestHost(
            configuration: configuration, in: network, store: store, networking: networking, templates: templates)
        var failure: (any Error)?
        do {
            if kernel { try await host.startWithKernel() } else if start { try await host.start() }
            try await body(host)
        } catch { failure = error }
        let problems = await host.end()
        if !problems.isEmpty { Issue.record("left behind: \(problems.joined(separator: "\n"))") }
        if let failure { throw failure }
    }
}
