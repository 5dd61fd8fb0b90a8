internal import ArgumentParser
internal import CoveyClient
internal import CoveyDocker
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import Subprocess

/// `covey docker check`.
struct DockerCheckCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "check", abstract: "List what Covey would refuse in a Compose project, or do differently.",
        discussion: """
            It reads the project with docker compose config, all profiles included, and creates nothing. The exit code is 1 \
            if anything would be refused.

            Example: covey docker check compose.yaml
            """)

    @OptionGroup var global: GlobalOptions
    @Argument(help: "The Compose file (default: the one that Compose finds).", completion: .file()) var file: String?

    func perform() async throws -> Int32 {
        let project = try await project()
        return try await global.connect { client in
            let findings = try await ComposeCheck(client).findings(in: project)
            let columns: [Column<ComposeCheck.Finding>] = [
                Column("KEY") { $0.key }, Column("VERDICT") { $0.verdict.rawValue }, Column("MESSAGE") { $0.message },
            ]
            try global.printed.list(findings, columns) { $0.key }
            return findings.contains { $0.verdict == .refused } ? 1 : 0
        }
    }

    private func project() async throws -> JSONValue {
        let words = ["compose"] + (file.map { ["--file=\($0)"] } ?? []) + ["--profile=*", "config", "--format=json"]
        return try await withDeadline(.seconds(120), "docker compose config") {
            let (output, reason): ([UInt8], [UInt8])
            do {
                let result = try await Subprocess.run(
                    .name("docker"), arguments: Arguments(words), output: .bytes(limit: 16 << 20),
                    error: .bytes(limit: 1 << 20))
                output = result.standardOutput
                reason = result.standardError
            } catch {
                throw CoveyError(
                    .unsupported, "cannot run docker", remedy: "install Docker's CLI with its Compose plugin",
                    cause: error)
            }
            if let project = JSONValue(bytes: output), project["services"] != nil { return project }
            let last = String(decoding: reason, as: UTF8.self).split(separator: "\n").last ?? "it printed no project"
            throw CoveyError(
                .invalid, "docker compose config failed: \(last)",
                remedy: "correct the file, or name it: covey docker check FILE")
        }
    }
}
