import CoveyModel
import CoveySystem
import CoveyVMM
import FoundationEssentials
import Testing

/// Opens the samples that `scripts/record-release` took of each release.
@Suite("Data written by released versions", .tags(.machine), .serialized)
struct ReleasedDataTests {
    @Test("the store, VM handle, backup and snapshot file open whole", arguments: try Released.commits())
    func opens(release: String) async throws {
        try await TestNetwork.with { network in
            try removeTree("/tmp/cvy-sample")
            let host = try await TestHost(
                configuration: "node:\n  name: sample\n", in: network, store: .given, folder: "/tmp/cvy-sample")
            do {
                let unpack = #"cd "$1"; tar --no-overwrite-dir -xf "$2"; mv root/* "$3""#
                try await runScript(unpack, host.folder, "\(Released.directory)/\(release)/data.tar.xz", host.root)
                try await check(host, hasClients: !["ac8fb76", "e13992a"].contains(release))
            } catch { Issue.record(error) }
            let problems = await host.end()
            #expect(problems == [])
        }
    }

    /// - Parameters:
    ///   - host: Has the sample as its root.
    ///   - hasClients: Whether the release had containers, sandboxes and the inventory.
    /// - Throws: If a command fails.
    private func check(_ host: TestHost, hasClients: Bool) async throws {
        let handle = try readFile("\(host.folder)/handle.json")
        let decoded = try JSONDecoder().decode(MachineHandle.self, from: Data(handle))
        let encoded = try Released.json(Array(JSONEncoder().encode(decoded)))
        #expect(try Released.lost(Released.json(handle), encoded, at: "handle") == [])

        if hasClients { try await expectInventory(host) }
        try await host.start()
        try await expectRecordedOutput(host)
        if hasClients { try await expectRecordedResponses(host) }
        try await host.succeed("vm", "set", "full", "--label", "tier=changed")
        try await host.stopDaemon()
        try await host.succeed("system", "restore", "\(host.folder)/backup", "--root", host.root, "--replace")
        try await host.start()
        try await expectRecordedOutput(host)
        if hasClients { try await expectRecordedResponses(host) }

        // The sample's kernel files are empty, so the disks are read from an export instead of being booted.
        try await host.succeed("snapshot", "import", "\(host.folder)/snapshot", "imported")
        for name in ["saved", "imported"] {
            let file = "\(host.folder)/\(name).tar"
            try await host.succeed("snapshot", "export", name, file)
            let read = #"mkdir "$1.d"; tar -C "$1.d" -xf "$1"; debugfs -R 'cat /etc/mark' "$1.d"/disk*"#
            #expect(try await runScript(read, file).text == "sample\n", "\(name)")
            try await host.succeed("snapshot", "rm", name)
        }
        if hasClients { try await deleteSandbox(host) }
    }

    /// The host's own cleanup covers only the default tenant.
    private func deleteSandbox(_ host: TestHost) async throws {
        for (noun, removal) in [("vm", ["rm", "-f"]), ("snapshot", ["rm"])] {
            let names = try await host.succeed(noun, "ls", "--tenant", "agents", "-q").lines
            try #require(names.count == 1, "\(noun)")
            let outcome = try await host.run([noun] + removal + ["--tenant", "agents"] + names)
            #expect(outcome.code == 0, "\(outcome)")
        }
    }

    /// `inspect -o json` still prints every key and value that the release printed.
    private func expectRecordedOutput(_ host: TestHost) async throws {
        let files = try listFolder("\(host.folder)/printed")
        #expect(!files.isEmpty)
        for file in files {
            let words = file.split { "-.".contains($0) }.map(String.init)
            let now = try await host.succeed(words[0], "inspect", words[1], "-o", "json")
            let recorded = try Released.json(readFile("\(host.folder)/printed/\(file)"))
            let changes = Released.lost(recorded, try Released.json(now.bytes), at: file)
            #expect(changes == [])
        }
    }

    /// Docker's and E2B's APIs still return every key and value that the release returned.
    private func expectRecordedResponses(_ host: TestHost) async throws {
        let printed = try await host.succeed("e2b", "env", "--no-build", "--tenant", "agents", "-o", "json")
        let variables = try Released.json(printed.bytes)
        let key = try #require(variables["E2B_API_KEY"]?.text)
        let address = try #require(variables["E2B_API_URL"]?.text)
        let responses = try readText("\(host.folder)/responses.jsonl").split(separator: "\n")
            .map { try Released.json(Array($0.utf8)) }
        #expect(Set(responses.map { $0["api"]?.text }) == ["docker", "e2b"])
        for recorded in responses {
            let path = try #require(recorded["path"]?.text)
            let request: [String] =
                recorded["api"]?.text == "docker"
                ? ["--unix-socket", "\(host.root)/covey-docker.sock", "http://docker\(path)"]
                : ["--header", "X-API-Key: \(key)", address + path]
            let now = try await runProgram("env", host.enter + ["curl", "-fsS", "--noproxy", "*"] + request)
            try #require(now.code == 0, "\(path): \(now)")
            #expect(Released.lost(recorded["body"] ?? .null, try Released.json(now.bytes), at: path) == [])
        }
    }

    /// A daemon whose store is lost can name its data only from the inventory's notes. The root is put back afterwards.
    private func expectInventory(_ host: TestHost) async throws {
        try await runScript(#"cp -a "$1" "$1.intact"; rm "$1"/state/store.*"#, host.root)
        try await host.start()
        var leaks: [String] = []
        try await eventually("the data is quarantined under its names") {
            leaks = try await host.run("doctor", "--leaks").lines
            return ["volume uploads", "vm live", "snapshot saved", "image tiny"].allSatisfy { name in
                leaks.contains { $0.contains(name) }
            }
        }
        let volume = try #require(leaks.first { $0.contains(#/ volume +volume data /#) }).prefix { $0 != " " }
        try await host.succeed("doctor", "--leaks", "--recover", String(volume), "--as", "recovered")
        #expect(try await host.succeed("volume", "ls").text.contains(#/recovered +ready +16 MiB +ext4/#))
        try await host.stopDaemon()
        let restore =
            #"cd "$1.intact"; for name in state images kernels volumes vms; do rm -r "$1/$name"; mv $name "$1/"; done"#
        try await runScript(restore, host.root)
    }
}
