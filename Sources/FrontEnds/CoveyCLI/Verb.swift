internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// What every verb takes.
///
/// A class, because each verb that held these fields would get its own code to copy them.
/// Its `Sendable` is unchecked because the parser needs `var`s. They are set only by parsing, before it is shared.
final class GlobalOptions: ParsableArguments, @unchecked Sendable {
    @Option(name: .shortAndLong, help: "Output format.")
    var output: OutputFormat = .table

    @Flag(name: .shortAndLong, help: "Print names only.")
    var quiet = false

    @Option(help: "Daemon address: unix:PATH or https://HOST:PORT (COVEY_HOST).")
    var host: String?

    @Option(help: "Tenant to act in (COVEY_TENANT).")
    var tenant: String?

    @Flag(name: .customLong("no-color"), help: "Disable coloured output (NO_COLOR).")
    var noColor = false

    @Flag(name: .shortAndLong, help: "Print more detail on standard error.")
    var verbose = false

    /// The defaults, without the parser, whose properties cannot be read until they are assigned.
    static func unparsed() -> GlobalOptions {
        let options = GlobalOptions()
        options.output = .table
        options.quiet = false
        options.host = nil
        options.tenant = nil
        options.noColor = false
        options.verbose = false
        return options
    }

    /// A copy that acts in another tenant.
    func with(tenant: String?) -> GlobalOptions {
        let copy = GlobalOptions()
        copy.output = output
        copy.quiet = quiet
        copy.host = host
        copy.tenant = tenant
        copy.noColor = noColor
        copy.verbose = verbose
        return copy
    }

    /// How results are printed.
    var printed: Output { Output(format: quiet ? .name : output) }

    /// Whether what goes to a person may be coloured.
    var hasColour: Bool {
        !noColor && ProcessEnvironment["NO_COLOR"] == nil && Standard.isTerminal(STDOUT_FILENO)
    }

    /// The daemon. Errors: an address that cannot be read.
    var endpoint: DaemonEndpoint { get throws { try target.endpoint } }

    private var target: (endpoint: DaemonEndpoint, tenant: String?) {
        get throws { try Contexts.resolve(host: host ?? ProcessEnvironment["COVEY_HOST"]) }
    }

    /// Runs `body` with a connection to the daemon.
    @_semantics("optimize.sil.specialize.generic.never")
    func connect<Result: Sendable>(
        _ body: @escaping @Sendable (CoveyClient) async throws -> Result
    ) async throws -> Result {
        let target = try target
        let name = tenant ?? ProcessEnvironment["COVEY_TENANT"] ?? target.tenant
        _ = try name.map { try Tenant($0) }
        return try await CoveyClient.connect(to: target.endpoint, tenant: name) { [verbose] client in
            if verbose { Standard.error("covey: \(target.endpoint), tenant \(client.tenant)\n") }
            let result = try await body(client)
            // Afterwards, since the first resource creates its tenant.
            if let name, name != Tenant.standard.description, await client.tenants.lacksTenant() {
                Standard.error("warning: tenant \(name) does not exist; see covey tenant ls\n")
            }
            return result
        }
    }
}

/// A verb of the command line.
protocol Verb: Action, AsyncParsableCommand {
    var global: GlobalOptions { get }
}

/// A verb that does all its work over one connection to the daemon. It returns its exit code, or nothing for 0.
protocol ClientVerb: Verb {
    associatedtype Outcome: Sendable
    func perform(with client: CoveyClient) async throws -> Outcome
}

extension ClientVerb where Outcome == Int32 {
    @_semantics("optimize.sil.specialize.generic.never")
    func perform() async throws -> Int32 { try await global.connect { try await perform(with: $0) } }
}

extension ClientVerb where Outcome == Void {
    @_semantics("optimize.sil.specialize.generic.never")
    func perform() async throws -> Int32 {
        try await global.connect { try await perform(with: $0) }
        return 0
    }
}

/// What a command line asks for.
protocol Action: Sendable {
    /// Does it. Returns the exit code.
    func perform() async throws -> Int32

    /// Does it, tells a failure, and returns the exit code.
    func execute() async -> Int32

    /// The exit code of a failure.
    func exitCode(of error: CoveyError) -> Int32
}

extension Action {
    func exitCode(of error: CoveyError) -> Int32 { error.code.exitCode }

    /// Does it, tells a failure, and returns the exit code.
    @_semantics("optimize.sil.specialize.generic.never")
    func execute() async -> Int32 {
        do {
            return try await perform()
        } catch let code as ExitCode {
            return code.rawValue
        } catch let error as ValidationError {
            Standard.error("error: \(error.message)\n")
            return ErrorCode.invalid.exitCode
        } catch {
            let known = CoveyError.wrapping(error)
            if known.resource == CoveyError.outputClosed.resource { return 128 + SIGPIPE }
            Standard.error(ErrorText.lines(known))
            return exitCode(of: known)
        }
    }
}

extension Verb {
    @_semantics("optimize.sil.specialize.generic.never")
    mutating func run() async throws {
        let code = await execute()
        if code != 0 { throw ExitCode(code) }
    }
}
