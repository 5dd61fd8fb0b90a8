import CoveyModel
import CoveySystem
import Testing

@Suite("Each kind of file in a root is damaged in turn", .tags(.machine))
struct LongDamagedFileTests {
    private static let directories = "state images kernels volumes vms"
    /// Shell commands for the file `$f`, which is nobody else's hard link.
    private static let damages: KeyValuePairs<String, String> = [
        "truncated": #"truncate -s $(($(stat -c %s "$f") / 2)) "$f""#,
        "flipped": #"""
        perl -e 'open F, "+<", shift; $at = (-s F) < 4096 ? (-s F) / 2 : 150; seek F, $at, 0; read F, $b, 1;
            seek F, $at, 0; print F $b ^ "\x01"' "$f"
        """#,
        "removed": #"rm "$f""#,
    ]

    @Test("the daemon starts or says why it cannot, and deletes no other disk, image or saved memory")
    func eachKind() async throws {
        try await TestHost.with(store: .given, kernel: true, networking: false, templates: false) { host in
            try await populate(host)
            try await host.stopDaemon()
            let intact = "\(host.folder)/intact"
            try await runScript(#"mkdir "$2"; cd "$1"; mv $3 "$2/""#, host.root, intact, Self.directories)
            let files = try await runScript(#"cd "$1"; find * -type f ! -name reserve | sort"#, intact).lines
            let data = files.filter { $0.contains(/(\.qcow2|\.raw|\.img|\.ext4|\/state|\/volume-[^\/]*)$/) }
                .filter { !$0.contains(".inventory") }
            try #require(data.contains { $0.contains(".layers/") } && data.count > 10, "\(data)")
            var kinds: Set<String> = []
            for file in files where kinds.insert(file.replacing(/[0-9a-f-]{8,}|[0-9]+/, with: "N")).inserted {
                for (damage, command) in Self.damages {
                    try await reset(host, from: intact)
                    let script = #"f="$1/$3"; rm "$f"; cp -p --sparse=always "$2/$3" "$f"; "# + command
                    try await runScript(script, host.root, intact, file)
                    try await use(host, after: "\(file) was \(damage)")
                    // A known gap: saved memory is deleted if the store has lost the record of its suspend.
                    let others = data.filter { $0 != file && !(file.hasSuffix("-wal") && $0.hasSuffix("/state")) }
                    let lost = try await unlinked(others, of: intact, from: host.root)
                    #expect(lost == [], "after \(file) was \(damage)")
                }
            }
            print("damaged \(kinds.count) kinds of files")
            try await reset(host, from: intact)
            try await host.start()
            try await host.succeed("snapshot", "rm", "saved")
        }
    }

    private func populate(_ host: TestHost) async throws {
        try await runScript(#"mkdir -p "$1/bin" && cp /bin/busybox "$1/bin/sh""#, "\(host.folder)/tree")
        let commands = [
            "image register mine \(host.folder)/tree --init none --cmd /bin/sh", "volume create data --size 32M",
            "vm create --name db --volume data:/data busybox", "snapshot create db saved", "stop db",
            "vm create --name web busybox", "fork web", "fork web", "rm -f web-1", "vm suspend web-2", "rm -f web",
            "vm create --name spare --no-start busybox",
        ]
        for command in commands {
            let outcome = try await host.run(command.split(separator: " ").map(String.init), limit: .seconds(180))
            try #require(outcome.code == 0, "\(command): \(outcome)")
        }
    }

    /// No VM runs, so all but the store can be hard links.
    private func reset(_ host: TestHost, from intact: String) async throws {
        let script = #"cd "$1"; rm -rf $3; cd "$2"; cp -al images kernels volumes vms "$1/"; cp -a state "$1/""#
        try await runScript(script, host.root, intact, Self.directories)
    }

    /// Lets the daemon sweep its images and collect its layers. The damage may make either command fail.
    private func use(_ host: TestHost, after damage: String) async throws {
        try removeFile(host.log)
        do { try await host.start() } catch {
            let log = try host.logTail()
            #expect(host.daemon == nil && log.contains("error: "), "\(damage): \(error)")
            return
        }
        for command in [["rm", "spare"], ["image", "tag", "mine", "again"]] {
            let outcome = try await host.run(command)
            #expect(outcome.code == 0 || outcome.isClearError, "\(damage): \(outcome)")
        }
        let ending = try await host.stopDaemon()
        let log = try host.logTail()
        #expect(ending == .exited(0), "\(damage): \(log)")
    }

    /// The files that have no name in the root any more. One that was quarantined has another name.
    private func unlinked(_ files: [String], of intact: String, from root: String) async throws -> [String] {
        let present = Set(try await runScript(#"find "$1" -type f -printf '%i\n'"#, root).lines)
        let inodes = try await runScript(#"cd "$1"; stat -c %i $2"#, intact, files.joined(separator: " ")).lines
        return zip(files, inodes).filter { !present.contains($1) }.map(\.0)
    }
}
