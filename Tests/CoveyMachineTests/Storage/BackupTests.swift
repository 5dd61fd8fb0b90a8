import CoveyModel
import CoveySystem
import Testing

@Suite("Backups", .tags(.machine))
struct BackupTests {
    @Test("a host without the image and the kernel restores a running VM, with its unsynced writes and its holes")
    func newHost() async throws {
        try await TestHost.with(kernel: true, networking: false, templates: false) { old in
            let store = ["backup", "store", "add", "s", "\(old.folder)/store", "--password-file", "-"]
            try #require(try await old.run(store, input: Array("correct horse\n".utf8)).code == 0)
            try await old.succeed("volume", "create", "data", "--size", "100G")
            try await old.succeed(
                "vm", "create", "--name", "db", "--disk", "64M", "--volume", "data:/data", "-e", "A=kept", "busybox")
            try await old.succeed("exec", "db", "--", "sh", "-c", "echo root >/f; echo volume >/data/f")
            let id = try await old.succeed("backup", "create", "-q", "db").lines.joined()
            try await old.succeed("vm", "rm", "-f", "db")
            #expect(try !readText(old.log).contains("correct horse"))

            try await TestHost.with(networking: false, templates: false) { new in
                try #require(try await new.run(store, input: Array("correct horse".utf8)).code == 0)
                try await new.succeed("backup", "restore", id, limit: .seconds(300))
                let seen = try await new.guest("db", "cat /f /data/f; echo $A")
                #expect(seen.lines == ["root", "volume", "kept"], "\(seen)")
                let used = try await runScript(#"du -sm "$1/volumes" | cut -f 1"#, new.root).lines.joined()
                #expect(try #require(Int(used)) < 100)
            }
        }
    }
}
