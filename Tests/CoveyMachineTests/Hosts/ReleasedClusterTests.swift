import CoveyModel
import CoveySystem
import Testing

/// Opens the samples of `scripts/record-cluster`: voter `a`, with the replica of a VM whose node `b` is lost.
@Suite("Clusters written by released versions", .tags(.machine), .serialized)
struct ReleasedClusterTests {
    /// The first release had no clusters.
    static func releases() throws -> [String] { Array(try Released.commits().dropFirst()) }

    @Test(
        "the store, tokens, tasks, secret, service, backup, replica and audit log open whole", arguments: try releases()
    )
    func opens(release: String) async throws {
        try await TestNetwork.with { network in
            // The whole block is local, so connections to b are refused without a timeout.
            try await network.succeed("ip address add 192.0.2.1/24 dev lo")
            let host = try await TestHost(
                configuration: "node:\n  name: a\n", in: network, store: .given, templates: false)
            do {
                let unpack = #"cd "$1"; tar --no-overwrite-dir -xf "$2"; mv root/* "$3""#
                try await runScript(unpack, host.folder, "\(Released.directory)/\(release)/cluster.tar.xz", host.root)
                try await check(host, hasService: Released.isRelease(release, atLeast: "47a6ef1"))
            } catch { Issue.record(error) }
            do { try await removeCluster(host) } catch { Issue.record(error) }
            #expect(await host.end() == [])
        }
    }

    private func check(_ host: TestHost, hasService: Bool) async throws {
        try await host.start()
        try await Released.expectRecordedCommands(host)
        try await expectTokens(host)
        try await expectTaskOutput(host)

        try await host.succeed("task", "rm", "yearly", "--tenant", "team")
        try await host.stopDaemon()
        let backup = "\(host.folder)/backup"
        let restored = try await runInside(host, ["cluster", "restore", backup, "--root", host.root, "--replace"])
        try #require(restored.code == 0, "\(restored)")
        // That store has kept its own tokens, but an empty one gets the backup's.
        let empty = "\(host.folder)/empty"
        let filled = try await runInside(host, ["system", "restore", backup, "--root", empty])
        #expect(filled.code == 0, "\(filled)")
        try await runScript(#"grep -rq access/of/team/token/ci "$1"; rm -r "$1""#, empty)
        try await host.start()
        try await Released.expectRecordedCommands(host)
        try await expectTokens(host)

        if hasService { try await Released.expectSecretsDecrypt(host, named: ["password"]) }
        // Node b is not upgraded, so the migration waits for its removal.
        #expect(!fileExists("\(host.root)/state/old-formats"))
        try await expectFailover(host)
        try await Released.expectMigrated(host)
        // After a restore, no service changes until node b has reported its data or is removed.
        if hasService { try await host.succeed("service", "rm", "queue") }
        try await expectAuditLog(host)
    }

    /// A token includes the hash of the API's CA, so this also checks the stored CA.
    private func expectTokens(_ host: TestHost) async throws {
        func list(_ noun: String, with file: String) async throws -> Outcome {
            let token = String(try readText("\(host.folder)/\(file)").dropLast())
            let environment = ["COVEY_HOST": "https://192.0.2.1:7443", "COVEY_TOKEN": token]
            return try await runInside(host, [noun, "ls", "-q"], environment: environment)
        }
        let allowed = try await list("task", with: "token")
        #expect(allowed.lines.sorted() == ["merge", "shard", "yearly"], "\(allowed)")
        let denied = try await list("volume", with: "token")
        #expect(denied.code == 6 && denied.error.contains("volume:read"), "\(denied)")
        let revoked = try await list("task", with: "revoked-token")
        #expect(revoked.code == 6 && revoked.error.contains("revoked"), "\(revoked)")
    }

    private func expectTaskOutput(_ host: TestHost) async throws {
        for index in 0...1 {
            let logs = try await host.succeed("task", "logs", "shard.\(index)", "--tenant", "team")
            #expect(logs.text == "out \(index)\n")
            #expect(logs.error == "err \(index)\n")
            let file = "\(host.folder)/result-\(index)"
            try await host.succeed("task", "cp", "shard.\(index):/result", file, "--tenant", "team")
            #expect(try readText(file) == "result \(index)\n")
        }
    }

    /// The sample's kernel files are empty, so the VM cannot boot, and its disks are read on the host.
    private func expectFailover(_ host: TestHost) async throws {
        try await host.succeed("node", "uncordon", "a")
        // The removal is refused until the failover controller has seen that the cordon is lifted.
        try await eventually("node b is removed") { try await host.run("node", "rm", "--force", "b").code == 0 }
        try await eventually("the replica is installed") { try listFolder("\(host.root)/vms/.copies").isEmpty }
        try await host.succeed("vm", "stop", "db")
        try await host.succeed("vm", "set", "db", "--no-volume", "data")
        try await host.succeed("snapshot", "create", "db", "moved")
        try await host.succeed("snapshot", "export", "moved", "\(host.folder)/moved.tar")
        let read = """
            cd "$1"; mkdir moved; tar -C moved -xf moved.tar
            for disk in moved/disk* "$2"/volumes/*/volume.img; do debugfs -R 'cat /mark' "$disk"; done
            """
        #expect(try await runScript(read, host.folder, host.root).lines == ["root", "volume"])
        try await host.succeed("snapshot", "rm", "moved")
        try await host.succeed("vm", "rm", "db")
    }

    /// The recorded entries are unchanged, and this daemon's entries continue their hash chain.
    private func expectAuditLog(_ host: TestHost) async throws {
        let recorded: [JSONValue] = try Released.json(readFile("\(host.folder)/audit.json"))["items"]?.elements ?? []
        let printed = try await host.succeed("audit", "ls", "--tail", "10000", "-o", "json")
        let entries: [JSONValue] = try Released.json(printed.bytes)["items"]?.elements ?? []
        #expect(!recorded.isEmpty && entries.count > recorded.count)
        for old in recorded {
            let entry = entries.first { $0["sequence"] == old["sequence"] }
            #expect(Released.lost(old, entry, at: "audit") == [])
        }
        try await host.succeed("audit", "verify")
    }

    /// The etcd member outlives the daemon, so the host is emptied before it is checked for leftovers.
    private func removeCluster(_ host: TestHost) async throws {
        try await host.stopDaemon()
        let uninstalled = try await runInside(host, ["system", "uninstall", "--root", host.root])
        #expect(uninstalled.code == 0, "\(uninstalled)")
        let empty = #"cd "$1"; rm -rf images kernels volumes; find state -mindepth 1 ! -name identity.json -delete"#
        try await runScript(empty, host.root)
    }

    /// Runs `covey` in the host's network namespace.
    private func runInside(
        _ host: TestHost, _ arguments: [String], environment: [String: String] = [:]
    ) async throws -> Outcome {
        let words: [String] = host.enter + [host.programs.covey] + arguments
        return try await runProgram(words[0], Array(words.dropFirst()), environment: environment)
    }
}
