import Testing

/// Steps for a running VM with a writable volume at `/data`. None of them boots a VM.
struct VolumeSnapshotSteps {
    let host: TestHost
    let vm: String
    let volume: String

    /// Leaves the VM running, as it was at the snapshot.
    func snapshotAndRevert() async throws {
        try await write("old")
        try await host.succeed("snapshot", "create", vm, "both")
        try await write("new")
        try await host.succeed("vm", "kill", "--power-off", vm)
        let unconfirmed = try await host.run("snapshot", "restore", "both")
        #expect(unconfirmed.code == 4 && unconfirmed.isClearError, "\(unconfirmed)")
        #expect(unconfirmed.error.contains("root disk of vm \(vm), volume \(volume) (/data)"), "\(unconfirmed)")
        try await host.succeed("snapshot", "restore", "--force", "both")
        #expect(try await read(vm) == ["old", "old"])
        try await host.succeed("snapshot", "rm", "both")
    }

    /// Exports the volume while the VM has unflushed writes, and reads the import back.
    func exportAndImport() async throws {
        try await write("exported")
        let file = try await host.succeed("volume", "export", volume, "-").bytes
        let cut = try await host.run("volume", "import", "-", "imported", input: Array(file.dropLast(4096)))
        #expect(cut.isClearError && cut.error.contains("the volume file is damaged"), "\(cut)")
        try await host.succeed("volume", "import", "-", "imported", input: file)
        try await host.succeed("volume", "attach", "imported", "\(vm):/imported:ro")
        #expect(try await host.succeed("exec", vm, "--", "cat", "/imported/file").text == "exported\n")
        try await host.succeed("volume", "detach", "imported", vm)
        try await host.succeed("volume", "rm", "imported")
    }

    /// Snapshots the paused VM twice, and starts a new VM from an export of the second snapshot.
    func snapshotPaused() async throws {
        try await write("paused")
        try await host.succeed("vm", "pause", vm)
        for name in ["first", "second"] {
            try await host.succeed("snapshot", "create", vm, name)
            #expect(try await host.inspect(vm).status.phase == "paused")
        }
        try await host.succeed("vm", "resume", vm)
        #expect(try await read(vm) == ["paused", "paused"])
        try await write("resumed")
        let file = "\(host.root)/second.snapshot"
        try await host.succeed("snapshot", "export", "second", file)
        try await host.succeed("snapshot", "import", file, "third")
        try await host.succeed("snapshot", "restore", "third", "--as", "twin")
        try await host.succeed("snapshot", "rm", "first", "second", "third")
        #expect(try await read("twin") == ["paused", "paused"])
        try await host.succeed("exec", "twin", "--", "sh", "-c", "echo twin > /data/file; sync")
        #expect(try await read(vm) == ["resumed", "resumed"])
        try await host.succeed("vm", "rm", "-f", "--volumes", "twin")
    }

    private func write(_ text: String) async throws {
        try await host.succeed("exec", vm, "--", "sh", "-c", "echo \(text) | tee /file > /data/file")
    }

    /// Reads from the disks, not from the page cache that a snapshot has restored.
    private func read(_ machine: String) async throws -> [String] {
        let script = "echo 3 > /proc/sys/vm/drop_caches; cat /file /data/file"
        return try await host.succeed("exec", machine, "--", "sh", "-c", script).lines
    }
}
