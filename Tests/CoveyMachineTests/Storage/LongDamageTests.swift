import CoveyModel
import CoveySystem
import CoveyTesting
import Glibc
import Testing

@Suite("A moved root, damaged files and a power cut lose no sound data", .tags(.machine), .serialized)
struct LongDamageTests {
    @Test("a root that a release wrote works under another path", arguments: try Released.commits())
    func movedRelease(release: String) async throws {
        try await TestHost.with(configuration: "node:\n  name: sample\n", store: .given, start: false) { host in
            let unpack = #"cd "$1"; tar --no-overwrite-dir -xf "$2"; mv root/* "$3""#
            try await runScript(unpack, host.folder, "\(Released.directory)/\(release)/data.tar.xz", host.root)
            try await host.start()
            // Each deletion collects the layers that no disk uses.
            try await host.removeMachines()
            let file = "\(host.folder)/saved.tar"
            try await host.succeed("snapshot", "export", "saved", file)
            let read = #"mkdir "$1.d"; tar -C "$1.d" -xf "$1"; debugfs -R 'cat /etc/mark' "$1.d"/disk*"#
            #expect(try await runScript(read, file).text == "sample\n")
            try await host.stopDaemon()
            try await runScript(#"cd "$1"; rm -rf state/store.* images kernels volumes vms"#, host.root)
        }
    }

    @Test("an image is quarantined when a flipped bit makes the store forget it")
    func storeLog() async throws {
        try await TestHost.with(store: .given, templates: false) { host in
            try await host.stopDaemon()
            let checkpoint =
                #"import sqlite3, sys; sqlite3.connect(sys.argv[1]).execute("PRAGMA wal_checkpoint(TRUNCATE)")"#
            try await runScript(#"python3 -c "$1" "$2/state/store.sqlite""#, checkpoint, host.root)
            try await host.start()
            try await runScript(#"mkdir -p "$1/bin" && cp /bin/busybox "$1/bin/sh""#, "\(host.folder)/tree")
            try await host.succeed(
                "image", "register", "mine", "\(host.folder)/tree", "--init", "none", "--cmd", "/bin/sh")
            try await host.killDaemon()
            let log = "\(host.root)/state/store.sqlite-wal"
            var bytes = try readFile(log)
            bytes[100] ^= 1
            try writeFileAtomically(log, bytes)
            try removeFile("\(host.root)/state/store.sqlite-shm")
            try await host.start()
            #expect(try await host.run("image", "inspect", "mine").code == 3)
            try await eventually("the daemon has said why") {
                try readText(host.log).contains("the store is older than the disks")
            }
            // Images are built only after the sweep.
            try await host.succeed(
                "image", "register", "next", "\(host.folder)/tree", "--init", "none", "--cmd", "/bin/sh")
            let leak = try #require(try await host.run("doctor", "--leaks", "-q").lines.first)
            try await host.succeed("doctor", "--leaks", "--recover", leak, "--as", "mine")
            try await host.succeed("image", "inspect", "mine")
        }
    }

    @Test("a revert to a snapshot with a truncated volume or layer changes nothing")
    func revert() async throws {
        try await TestHost.with(kernel: true, templates: false) { host in
            try await host.succeed("volume", "create", "data", "--size", "32M")
            try await host.succeed("vm", "create", "--name", "db", "--volume", "data:/data", "busybox")
            try await host.succeed("exec", "db", "--", "sh", "-c", "echo old | tee /file > /data/file")
            try await host.succeed("snapshot", "create", "db", "old")
            try await host.succeed("exec", "db", "--", "sh", "-c", "echo new | tee /file > /data/file")
            try await host.succeed("stop", "db")
            for pattern in [".snapshots/*.volumes/*", ".layers/*"] {
                let file = try #require(try await runScript(#"ls "$1"/vms/$2"#, host.root, pattern).lines.first)
                try await runScript(#"cp "$1" "$2"; truncate -s 4K "$1""#, file, "\(host.folder)/intact")
                let refused = try await host.run("snapshot", "restore", "--force", "old")
                #expect(refused.isClearError && refused.error.contains(file), "\(refused)")
                try await runScript(#"cp "$2" "$1""#, file, "\(host.folder)/intact")
            }
            try await host.succeed("start", "db")
            #expect(try await host.succeed("exec", "db", "cat", "/file", "/data/file").lines == ["new", "new"])
            try await host.succeed("snapshot", "rm", "old")
        }
    }

    /// The root is on a loop device, whose file has only what was written back. A copy of it is the disk after the cut.
    @Test("a copied file and the log of a VM that has ended survive a power cut")
    func powerCut() async throws {
        let disk = "/tmp/cvy-disk-\(UInt32.random(in: .min ... .max))"
        defer { for file in [disk, "\(disk).cut"] { try? removeFile(file) } }
        try await TestHost.with(store: .given, start: false, templates: false) { host in
            let mount = #"mke2fs -qt ext4 -E lazy_itable_init=0 "$1" 4G; mount -o loop,commit=3000 "$1" "$2""#
            try await runScript(mount, disk, host.root)
            try await host.start()
            try await host.importKernel()
            try await host.succeed("volume", "create", "data", "--size", "32M")
            try await host.succeed("vm", "create", "--name", "db", "--volume", "data:/data", "busybox")
            try await host.succeed("run", "--name", "job", "busybox", "echo", "result")
            try await host.phase("job", "stopped")
            // It spans two file systems.
            try await runScript(
                #"mkdir -p "$1/data"; echo copied | tee "$1/file" >"$1/data/file""#, "\(host.folder)/tree")
            try await host.succeed("cp", "\(host.folder)/tree/.", "db:/")
            let id = try await host.inspect("db").id
            let daemon = try #require(host.daemon)
            let writers = try host.machineProcesses(id) + [daemon]
            defer { for pid in writers { kill(pid, SIGCONT) } }
            for pid in writers { try await stopAllThreads(of: pid) }
            let copy = """
                writes() { awk '{ print $5 }' "/sys/block/$(basename "$(findmnt -no SOURCE "$2")")/stat"; }
                until before=$(writes "$@"); cp --sparse=always "$1" "$1.cut"; [ "$before" = "$(writes "$@")" ]; do :; done
                """
            try await runScript(copy, disk, host.root)
        }
        try await TestHost.with(store: .given, start: false, templates: false) { host in
            try await runScript(#"mount -o loop "$1" "$2"; rm -rf "$2/run""#, "\(disk).cut", host.root)
            // Only the new boot ID tells the daemon that a run's files, which are not flushed, may be incomplete.
            let boot = """
                cat /proc/sys/kernel/random/uuid >"$0"; mount --bind "$0" /proc/sys/kernel/random/boot_id; exec "$@"
                """
            let isolated = ["unshare", "--mount", "--propagation", "slave"]
            try await host.start(under: isolated + ["sh", "-ec", boot, "\(host.folder)/boot-id"])
            #expect(try await host.succeed("logs", "job").text == "result\n")
            try await eventually("db has a new run") { try await host.inspect("db").status.runGeneration == 2 }
            try await host.succeed("vm", "wait", "db", "--for", "ready")
            #expect(try await host.succeed("exec", "db", "cat", "/file", "/data/file").lines == ["copied", "copied"])
        }
    }
}
