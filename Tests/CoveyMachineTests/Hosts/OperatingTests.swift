import CoveyModel
import CoveySystem
import FoundationEssentials
import Glibc
import Testing

@Suite("Operating a host", .tags(.machine))
struct OperatingTests {
    private struct Finding: Decodable {
        var check: String
        var state: String
        var message: String
    }

    private struct Findings: Decodable {
        var items: [Finding]
    }

    /// What the doctor finds, by requirement.
    private func findings(_ host: TestHost) async throws -> [String: Finding] {
        let outcome = try await host.run("doctor", "-o", "json", "--root", host.root)
        let items = try JSONDecoder().decode(Findings.self, from: Data(outcome.bytes)).items
        #expect(outcome.code == (items.contains { $0.state == "failure" } ? 1 : 0), "\(outcome)")
        return Dictionary(items.map { ($0.check, $0) }) { first, _ in first }
    }

    @Test("the doctor finds no failure on a host that runs machines, and names versions of all that runs")
    func healthy() async throws {
        try await TestHost.with(kernel: true, templates: false) { host in
            try await host.succeed("vm", "create", "--name", "web", "busybox")
            let found = try await findings(host)
            #expect(found.filter { $0.value.state == "failure" }.isEmpty, "\(found)")
            for check in ["version.daemon", "version.guard", "version.agents", "daemon.answers", "kernel.default"] {
                #expect(found[check]?.state == "pass", "\(check): \(String(describing: found[check]))")
            }
            #expect(try await host.succeed("vm", "inspect", "web", "-o", "json").text.contains("\"agentVersion\""))
            try await host.succeed("vm", "rm", "-f", "web")
        }
    }

    @Test("the doctor tells a dead daemon, a damaged store and a folder open to others, and closes that")
    func broken() async throws {
        try await TestHost.with(networking: false) { host in
            try await host.stopDaemon()
            var found = try await findings(host)
            #expect(found["daemon.answers"]?.state == "failure" && found["store.readable"]?.state == "pass", "\(found)")
            let file = "\(host.root)/state/store.sqlite"
            let isInFile = host.etcd == nil
            if isInFile {
                for ending in ["-wal", "-shm"] { try removeFile(file + ending) }
                try writeFileAtomically(file, Array("this is no database at all".utf8))
            }
            try check("chmod", host.root) { chmod("\(host.root)/state", 0o755) }
            found = try await findings(host)
            #expect(found["store.readable"]?.state == (isInFile ? "failure" : "pass"), "\(found)")
            #expect(found["permission.state"]?.state == "failure", "\(found)")
            let fixed = try await host.run("doctor", "--fix", "--root", host.root)
            #expect(fixed.code == 1 && fixed.error.contains("set the mode of \(host.root)/state to 0700"), "\(fixed)")
            #expect(try FileFacts("\(host.root)/state").mode == 0o700)
            try host.configure("nosuch: 1\n")
            #expect(try await findings(host)["config.readable"]?.state == "failure")
            try host.configure("")
            if isInFile {
                for path in ["", "-wal", "-shm"].map({ file + $0 }) + ["\(host.root)/state/store.json"] {
                    try removeFile(path)
                }
            }
            try await host.start()
        }
    }

    @Test("a start that lacks a file of its kernel fails at once, and says what to do")
    func preflight() async throws {
        try await TestHost.with(kernel: true, templates: false) { host in
            try await host.succeed("vm", "create", "--name", "web", "--no-start", "busybox")
            for kernel in try listFolder("\(host.root)/kernels") where !kernel.hasPrefix(".") {
                try removeFile("\(host.root)/kernels/\(kernel)/vmlinux")
            }
            let start = try await host.run("vm", "start", "web")
            #expect(start.code != 0 && start.isClearError && start.error.contains("vmlinux"), "\(start)")
            try await host.succeed("vm", "rm", "-f", "web")
        }
    }

    @Test("the configuration is read again without a restart; what waits for one is told; a bad file changes nothing")
    func reload() async throws {
        try await TestHost.with(configuration: "log:\n  level: info\n", kernel: true) { host in
            func level() async throws -> String {
                try await host.succeed("system", "log-level", "-q").lines.first ?? ""
            }
            #expect(try await level() == "info")
            try await host.succeed("system", "log-level", "debug")
            #expect(try await level() == "debug")
            try host.configure("log:\n  level: warning\nmachine:\n  memory: 384M\nconsole:\n  limit: 1M\n")
            try hangUp(host)
            try await eventually("the level of the file holds") { try await level() == "warning" }
            try await host.succeed("vm", "create", "--name", "big", "--no-start", "busybox")
            #expect(try await host.succeed("vm", "inspect", "big", "-o", "json").text.contains("402653184"))
            try await host.succeed("vm", "rm", "big")
            try await eventually("what waits is told") {
                try await host.succeed("doctor").text.contains("not ConfigurationApplied")
            }
            #expect(try await host.succeed("doctor").text.contains("console.limit"))
            try host.configure("nosuch: 1\n")
            try hangUp(host)
            try await eventually("the bad file is told") {
                try await host.run("doctor").text.contains("not ConfigurationReadable")
            }
            #expect(try await level() == "warning")
            try host.configure("")
        }
    }

    @Test("a support archive has what helps and no secrets, also with the daemon dead")
    func bundle() async throws {
        try await TestHost.with(kernel: true, templates: false) { host in
            let secrets = ["s3cr3t-of-env", "s3cr3t-of-args", "s3cr3t-on-console", "s3cr3t-of-proxy"]
            try host.configure("guest:\n  proxy: http://ann:\(secrets[3])@127.0.0.1:3128\n")
            try await host.succeed(
                "vm", "create", "--name", "web", "--env", "TOKEN_VALUE=\(secrets[0])", "busybox")
            try await host.succeed("exec", "web", "--", "sh", "-c", "echo \(secrets[2]) > /dev/console")
            let file = "\(host.root)/bundle.tar.gz"
            try await host.succeed("system", "bundle", "--root", host.root, file)
            #expect(try FileFacts(file).mode == 0o600)
            let alive = try await unpacked(file)
            for part in [
                "doctor.json", "machines/web.json", "daemon/log.txt", "events.json", "host/files.txt", "TOKEN_VALUE",
            ] {
                #expect(alive.contains(part), "\(part)")
            }
            for secret in secrets { #expect(!alive.contains(secret), "\(secret)") }
            try removeFile(file)
            try await host.succeed("vm", "rm", "-f", "web")
            try await host.stopDaemon()
            try await host.succeed("system", "bundle", "--root", host.root, file)
            let dead = try await unpacked(file)
            #expect(dead.contains("doctor.json") && dead.contains("daemon.answers"), "\(dead.prefix(2000))")
            for secret in secrets { #expect(!dead.contains(secret), "\(secret)") }
            try removeFile(file)
        }
    }

    /// Has the daemon read its configuration again.
    private func hangUp(_ host: TestHost) throws {
        let daemon = try #require(host.daemon)
        try check("kill", "the daemon") { kill(daemon, SIGHUP) }
    }

    /// Names and texts of an archive.
    private func unpacked(_ file: String) async throws -> String {
        let names = try await runProgram("tar", ["-tzf", file])
        let texts = try await runProgram("tar", ["-xzOf", file])
        guard names.code == 0, texts.code == 0 else { throw CoveyError(.failure, "\(names) \(texts)") }
        return names.text + texts.text
    }
}
