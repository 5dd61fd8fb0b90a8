import ArgumentParser
import CoveyModel
import Testing

@testable import CoveyCLI

@Suite struct MCPNetworkTests {
    @Test(
        "sandboxes reach the VMs of the network that is named, and outside only what is allowed",
        arguments: [
            ("", "closed"), ("--network back", "closed"), ("--network default", "*.vm"),
            ("--network default --egress example.com:443", "example.com:443,*.vm"),
            ("--network default --egress db.vm:5432", "db.vm:5432"), ("--network default --egress open", "open"),
        ])
    func policy(line: String, expected: String) throws {
        let command = try MCPCommand.parse(line.split(separator: " ").map { String($0) })
        #expect(command.policy.description == expected)
    }
}
