import CoveyModel
import Testing

@testable import CoveyEtcdStore

@Suite struct EtcdVersionTests {
    @Test(
        "experimental flags are used before 3.6 only",
        arguments: [("3.4.23", 3), ("3.5.16", 3), ("3.6.0", 0), ("3.7.0-rc.1", 0), ("3.10.1", 0)])
    func flags(version: String, experimental: Int) throws {
        let parsed = try #require(EtcdVersion(output: "etcd Version: \(version)\nGo Version: go1.24.4\n"))
        #expect(parsed.flags.filter { $0.hasPrefix("--experimental-") }.count == experimental)
    }

    @Test("a missing binary and one that is not etcd are told apart")
    func errors() {
        let missing = #expect(throws: CoveyError.self) { try EtcdVersion(ofBinary: "/nonexistent/etcd") }
        #expect(missing?.code == .notFound)
        let other = #expect(throws: CoveyError.self) { try EtcdVersion(ofBinary: "/bin/true") }
        #expect(other?.code == .unsupported)
    }
}
