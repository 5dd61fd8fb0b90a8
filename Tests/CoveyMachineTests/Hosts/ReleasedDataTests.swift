import CoveyModel
import CoveySystem
import CoveyVMM
import FoundationEssentials
import Glibc
import Testing

/// Opens the samples that `scripts/record-release` took of each release.
@Suite("Data written by released versions", .tags(.machine), .serialized)
struct ReleasedDataTests {
    @Test("the store, VM handle, backups, snapshot file and workloads open whole", arguments: try Released.commits())
    func opens(release: String) async throws {
        try await TestNetwork.with { network in
            try removeTree("/tmp/cvy-sample")
            let host = try await TestHost(
                configuration: "node:\n  name: sample\n", in: network, store: .given, folder: "/tmp/cvy-sample")
            do {
                let unpack = #"cd "$1"; tar --no-overwrite-dir -xf "$2"; mv root/* "$3""#
                try await runScript(unpack, host.folder, "\(Released.directory)/\(release)/data.tar.xz", host.root)
                try await check(host, release: release)
            } catch { Issue.record(error) }
            let problems = await host.end()
            #expect(problems == [])
        }
    }

    /// The host has the release's sample as its root.
    private func check(_ host: TestHost, release: String) async throws {
        // Containers, sandboxes and the inventory.
        let hasClients = try Released.isRelease(release, atLeast: "1cb9dce")
        // Secrets, services, backups of VMs, shared kernels and built templates.
        let hasWorkloads = try Released.isRelease(release, atLeast: "47a6ef1")
        // A stack with its backup and a copy, a sleeping VM, and the trash.
        let hasStacks = try Released.isRelease(release, atLeast: "787e199e")
        if hasStacks { try await renewTrash(host) }

        let handle = try readFile("\(host.folder)/handle.json")
        let decoded = try JSONDecoder().decode(MachineHandle.self, from: Data(handle))
        let encoded = try Released.json(Array(JSONEncoder().encode(decoded)))
        #expect(try Released.lost(Released.json(handle), encoded, at: "handle") == [])

        if hasClients { try await expectInventory(host) }
        if try release == Released.commits().first { try await interruptMigration(host) }
        try await host.start()
        try await Released.expectMigrated(host)
        try await expectRecordedOutput(host)
        if hasClients { try await expectRecordedResponses(host) }
        if hasWorkloads { try await Released.expectRecordedCommands(host) }
        try await host.succeed("vm", "set", "full", "--label", "tier=changed")
        try await host.stopDaemon()
        try await host.succeed("system", "restore", "\(host.folder)/backup", "--root", host.root, "--replace")
        try await host.start()
        try await expectRecordedOutput(host)
        if hasClients { try await expectRecordedResponses(host) }
        if hasWorkloads { try await checkWorkloads(host) }
        if hasStacks {
            try await expectTrash(host)
            try await expectSleeper(host)
            try await expectStacks(host)
        }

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

    /// Kills the daemon at each step of its migration, which gives the first release's tenant its record.
    private func interruptMigration(_ host: TestHost) async throws {
        for step in ["copied", "begun", "written", "converted", "finished", "root-converted"] {
            try host.spawnDaemon(faultPoint: "format.\(step)")
            #expect(try await host.daemonEnded() == .signalled(SIGKILL), "\(step)")
        }
        let count = #"grep -ac tenant/default "$1"/state/old-formats/store-1.backup || true"#
        #expect(try await runScript(count, host.root).lines == ["0"])
        try await host.start()
        let tenants = try Released.json(await host.succeed("tenant", "ls", "-o", "json").bytes)["items"]?.elements
        let tenant = tenants?.first?["metadata"]?["createdAt"]
        let kernels = try Released.json(await host.succeed("kernel", "ls", "-o", "json").bytes)["items"]?.elements
        let network = try await inspect(host, "network", "default")
        let oldest = ((kernels ?? []) + [network]).compactMap { $0["metadata"]?["createdAt"]?.text }.min()
        #expect(try #require(tenant?.text) == oldest)
        try await host.stopDaemon()
    }

    private func checkWorkloads(_ host: TestHost) async throws {
        let secrets = ["password", "token"]
        try await Released.expectSecretsDecrypt(host, named: secrets)
        // That store has kept its own secrets and backup store through the restore, but an empty one gets the backup's.
        try await host.stopDaemon()
        try await runScript(#"rm "$1"/state/store.*"#, host.root)
        try await host.succeed("system", "restore", "\(host.folder)/backup", "--root", host.root)
        try await host.start()
        try await Released.expectSecretsDecrypt(host, named: secrets)

        try await expectService(host)
        try await expectSharedContainers(host)
        try await expectVMBackup(host)
        try await expectTemplate(host)
    }

    /// The service is scaled to 0, and still has the volumes of its replicas and its previous version.
    private func expectService(_ host: TestHost) async throws {
        let volumes = try await inspect(host, "service", "db")["status"]?["volumes"]
        #expect(volumes == .array(["db-state-1", "db-state-2"]))
        for slot in 1...2 { #expect(try await mark(host, inVolume: "db-state-\(slot)") == ["replica \(slot)"]) }
        try await host.succeed("service", "rollback", "db")
        #expect(try await inspect(host, "service", "db")["spec"]?["current"]?["number"]?.whole == 1)
    }

    /// The containers have run in one VM, and are stopped.
    private func expectSharedContainers(_ host: TestHost) async throws {
        let first = try #require(try await inspect(host, "vm", "first")["metadata"]?["id"])
        let sharing = try await inspect(host, "vm", "second")["spec"]?["runtime"]?["kernelSharing"]
        for namespace in ["network", "ipc", "pid"] { #expect(sharing?[namespace] == first, "\(namespace)") }
        #expect(try await mark(host, inVolume: "media") == ["first", "second"])
    }

    /// The backup's kernel files are empty too. A restore skips them, because the store has a kernel with their digest.
    private func expectVMBackup(_ host: TestHost) async throws {
        let backups = try await host.succeed("backup", "ls", "ledger", "-q").lines
        try #require(backups.count == 1)
        try await host.succeed("backup", "restore", backups[0], "--as", "restored", "--no-start")
        let spec = try await inspect(host, "vm", "restored")["spec"]
        #expect(try await mark(host, inImage: #require(spec?["imageID"]?.text), at: "/mark") == ["root"])
        #expect(try await mark(host, inVolume: "restored-books") == ["volume"])
    }

    /// The recorded responses cover the template's tags. Deleting it also deletes the snapshot of its start command.
    private func expectTemplate(_ host: TestHost) async throws {
        let printed = try await host.succeed("image", "inspect", "e2b/web:default", "--tenant", "agents", "-o", "json")
        let image = try #require(try Released.json(printed.bytes)["metadata"]?["id"]?.text)
        #expect(try await mark(host, inImage: image, at: "/etc/mark") == ["template"])
        let api = try await e2bAPI(host)
        _ = try await curl(host, ["--request", "DELETE", "--header", api.header, "\(api.url)/templates/web"])
        #expect(try await host.succeed("snapshot", "ls", "--tenant", "agents", "-q").lines == ["prepared"])
    }

    /// The trash keeps an entry for a year at most, which a sample outlives.
    private func renewTrash(_ host: TestHost) async throws {
        let renew = #"sed -Ei "s/\"at\":\"[^\"]+\"/\"at\":\"$(date -u +%FT%T.000Z)\"/" "$1"/*/.trash/*/trash.json"#
        try await runScript(renew, host.root)
    }

    /// A revert has put a root disk and a volume there, with a line that the live ones lack.
    private func expectTrash(_ host: TestHost) async throws {
        let rows = try await host.succeed("trash", "ls").lines
        for (entry, name) in [("vm editor", "editor-before"), ("volume drafts", "drafts-before")] {
            let row = try #require(rows.first { $0.contains(entry) }, "\(rows)")
            #expect(row.contains("reverted to snapshot early"))
            try await host.succeed("trash", "restore", String(row.prefix { $0 != " " }), "--as", name)
        }
        #expect(try await mark(host, inVolume: "drafts") == ["kept"])
        #expect(try await mark(host, inVolume: "drafts-before") == ["kept", "reverted"])
        #expect(try await mark(host, onRootDiskOf: "editor-before") == ["kept", "reverted"])
        try await host.succeed("snapshot", "rm", "early")
    }

    /// Its saved memory keeps only its length, so it cannot wake. It has slept through the restores, and has its files.
    private func expectSleeper(_ host: TestHost) async throws {
        #expect(try await mark(host, onRootDiskOf: "nap") == ["nap"])
        #expect(try await host.succeed("ps").lines.contains { $0.hasPrefix("nap ") && $0.contains("asleep") })
    }

    /// Removing the copy leaves the original, and the stack's backup restores.
    private func expectStacks(_ host: TestHost) async throws {
        #expect(try await mark(host, inVolume: "trial-pages") == ["site", "trial"])
        try await host.succeed("stack", "rm", "trial", "--volumes")
        #expect(try await host.run("volume", "inspect", "trial-pages").code == 3)
        #expect(try await mark(host, inVolume: "pages") == ["site"])
        try await host.succeed("stack", "rm", "site", "--volumes")
        #expect(try await host.run("volume", "inspect", "pages").code == 3)
        try await host.succeed("backup", "restore", "--stack", "site", "--no-start")
        #expect(try await mark(host, inVolume: "pages") == ["site"])
        #expect(try await mark(host, onRootDiskOf: "www") == ["site"])
    }

    /// Covey cannot start or back up a VM of a sample, whose kernel is blank, so this flattens the disk's layers itself.
    private func mark(_ host: TestHost, onRootDiskOf name: String) async throws -> [String] {
        let id = try #require(try await inspect(host, "vm", name)["metadata"]?["id"]?.text)
        let read = """
            for disk in "$1"/root*.qcow2 "$1/root.raw"; do [ ! -e "$disk" ] || qemu-img convert -O raw "$disk" "$2"; done
            debugfs -R 'cat /mark' "$2"; rm "$2"
            """
        return try await runScript(read, "\(host.root)/vms/\(id)", "\(host.folder)/flat").lines
    }

    private func inspect(_ host: TestHost, _ noun: String, _ name: String) async throws -> JSONValue {
        try Released.json(await host.succeed(noun, "inspect", name, "-o", "json").bytes)
    }

    private func mark(_ host: TestHost, inVolume name: String) async throws -> [String] {
        let id = try #require(try await inspect(host, "volume", name)["metadata"]?["id"]?.text)
        return try await runScript(#"debugfs -R 'cat /mark' "$1""#, "\(host.root)/volumes/\(id)/volume.img").lines
    }

    private func mark(_ host: TestHost, inImage id: String, at path: String) async throws -> [String] {
        try await runScript(#"debugfs -R "cat $2" "$1""#, "\(host.root)/images/\(id)/root.ext4", path).lines
    }

    /// The address of the E2B API, and the header with a new key of the tenant `agents`.
    private func e2bAPI(_ host: TestHost) async throws -> (url: String, header: String) {
        let printed = try await host.succeed("e2b", "env", "--no-build", "--tenant", "agents", "-o", "json")
        let variables = try Released.json(printed.bytes)
        let key = try #require(variables["E2B_API_KEY"]?.text)
        let url = try #require(variables["E2B_API_URL"]?.text)
        return (url, "X-API-Key: \(key)")
    }

    /// Sends a request from the host's network namespace, and returns the body of a successful response.
    private func curl(_ host: TestHost, _ request: [String]) async throws -> [UInt8] {
        let outcome = try await runProgram("env", host.enter + ["curl", "-fsS", "--noproxy", "*"] + request)
        try #require(outcome.code == 0, "\(request.suffix(1)): \(outcome)")
        return outcome.bytes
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
        let api = try await e2bAPI(host)
        let responses = try readText("\(host.folder)/responses.jsonl").split(separator: "\n")
            .map { try Released.json(Array($0.utf8)) }
        #expect(Set(responses.map { $0["api"]?.text }) == ["docker", "e2b"])
        for recorded in responses {
            let path = try #require(recorded["path"]?.text)
            let request: [String] =
                recorded["api"]?.text == "docker"
                ? ["--unix-socket", "\(host.root)/covey-docker.sock", "http://docker\(path)"]
                : ["--header", api.header, api.url + path]
            let now = try Released.json(await curl(host, request))
            #expect(Released.lost(recorded["body"] ?? .null, now, at: path) == [])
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
