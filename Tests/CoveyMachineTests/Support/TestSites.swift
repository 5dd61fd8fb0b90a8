import CoveySystem
import Glibc

/// The HTTPS sites of `Internet/sites.py`.
struct TestSites: Sendable {
    private static let script = "\(Programs.checkout)/Tests/CoveyMachineTests/Internet/sites.py"

    private let directory = "/tmp/cvy-s-\(UInt32.random(in: .min ... .max))"

    var ca: String { "\(directory)/ca.pem" }

    static func with(_ body: (TestSites) async throws -> Void) async throws {
        let sites = TestSites()
        try makeFolder(sites.directory)
        defer { try? removeTree(sites.directory) }
        try await runScript(#"python3 "$1" certify "$2""#, script, sites.directory)
        try await body(sites)
    }

    /// - Parameter enter: The words that execute a command in the sites' namespace.
    func serve(in enter: [String], during body: () async throws -> Void) async throws {
        let log = "\(directory)/log"
        let server = try Child(enter + ["python3", Self.script, "serve", directory], log: log)
        defer { try? server.send(SIGKILL) }
        try await eventually("the sites listen") { try readText(log).contains("ready") }
        try await body()
    }
}
