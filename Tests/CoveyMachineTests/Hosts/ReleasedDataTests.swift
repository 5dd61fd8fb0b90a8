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
                try await check(host)
            } catch { Issue.record(error) }
            #expect(await host.end() == [])
        }
    }

    private func check(_ host: TestHost) async throws {
        let handle = try readFile("\(host.folder)/handle.json")
        let decoded = try JSONDecoder().decode(MachineHandle.self, from: Data(handle))
        let encoded = try Released.json(Array(JSONEncoder().encode(decoded)))
        #expect(try Released.lost(Released.json(handle), encoded, at: "handle") == [])

        try await host.start()
        try await expectRecordedOutput(host)
        try await host.succeed("vm", "set", "full", "--label", "tier=changed")
        try await host.stopDaemon()
        try await host.succeed("system", "restore", "\(host.folder)/backup", "--root", host.root, "--replace")
        try await host.start()
        try await expectRecordedOutput(host)

        // The sample's kernel files are empty, so the disks are read from an export instead of being booted.
        try await host.succeed("snapshot", "import", "\(host.folder)/snapshot", "imported")
        for name in ["saved", "imported"] {
            let file = "\(host.folder)/\(name).tar"
            try await host.succeed("snapshot", "export", name, file)
            let read = #"mkdir "$1.d"; tar -C "$1.d" -xf "$1"; debugfs -R 'cat /etc/mark' "$1.d"/disk*"#
            #expect(try await runScript(read, file).text == "sample\n", "\(name)")
            try await host.succeed("snapshot", "rm", name)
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
}
