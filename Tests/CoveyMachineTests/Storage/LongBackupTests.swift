import CoveyModel
import CoveySystem
import Glibc
import Testing

/// The stores' servers, in the network namespace of a daemon.
private struct Servers {
    static let password = "correct horse battery"
    static let secretKey = "s3-secret-key"
    private static let tools = "\(Programs.checkout)/.build/backups/bin"

    let enter: [String]
    let directory = "/tmp/cvy-b-\(UInt32.random(in: .min ... .max))"
    private var children: [Child] = []

    var s3Options: [String] {
        ["--password-file", "\(directory)/password", "--credentials-file", "\(directory)/s3.env"]
    }

    static func with(enter: [String], _ body: (inout Servers) async throws -> Void) async throws {
        var servers = Servers(enter: enter)
        try makeFolder(servers.directory)
        defer {
            for child in servers.children { try? child.send(SIGKILL) }
            try? removeTree(servers.directory)
        }
        try writeFileAtomically("\(servers.directory)/password", Array(password.utf8))
        try writeFileAtomically(
            "\(servers.directory)/s3.env", Array("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=\(secretKey)\n".utf8))
        try await body(&servers)
    }

    mutating func startS3(on address: String = "127.0.0.1") async throws {
        try await start(["\(Self.tools)/moto_server", "-H", address, "-p", "9000"], address, 9000)
    }

    @discardableResult
    mutating func start(_ kind: String, port: Int, _ argument: String) async throws -> Child {
        let script = "\(Programs.checkout)/Tests/CoveyMachineTests/Backups/servers.py"
        return try await start(["\(Self.tools)/python", script, kind, "\(port)", argument], "127.0.0.1", port)
    }

    @discardableResult
    private mutating func start(_ command: [String], _ address: String, _ port: Int) async throws -> Child {
        let child = try Child(enter + command, log: "\(directory)/log")
        children.append(child)
        let probe = enter + ["bash", "-c", "exec 3</dev/tcp/\(address)/\(port)"]
        try await eventually("port \(port) is open") {
            try await runProgram(probe[0], Array(probe.dropFirst())).code == 0
        }
        return child
    }
}

@Suite("Backups of PostgreSQL, and their faults", .tags(.machine), .serialized)
struct LongBackupTests {
    private typealias Covey = ([String]) async throws -> Outcome

    private static let long = Duration.seconds(900)

    private func succeed(_ covey: Covey, _ words: [String]) async throws -> Outcome {
        let outcome = try await covey(words)
        try #require(outcome.code == 0, "covey \(words.joined(separator: " ")): \(outcome)")
        return outcome
    }

    private func ask(_ covey: Covey, _ sql: String) async throws -> [String] {
        try await succeed(covey, ["exec", "--user", "postgres", "db", "--", "psql", "-qAtc", sql]).lines
    }

    private func awaitDatabase(_ covey: Covey) async throws {
        try await eventually("PostgreSQL accepts connections", within: .seconds(400)) {
            try await covey(["exec", "db", "--", "pg_isready", "-U", "postgres"]).code == 0
        }
    }

    /// Starts a database that commits numbered rows without pause. Its WAL is on another disk than its tables.
    private func startDatabase(_ covey: Covey) async throws {
        let root = try await SoftwareScope.root()
        _ = try await succeed(covey, ["image", "register", "pg", root, "--init", "none"])
        _ = try await succeed(covey, ["network", "create", "shop", "--egress", "closed"])
        _ = try await succeed(covey, ["volume", "create", "data", "--size", "100G"])
        let script = """
            [ -e $PGDATA ] || { chown postgres ${PGDATA%/*}; install -d -o postgres /wal; \
            setpriv --reuid postgres --regid postgres --init-groups initdb -N -k -X /wal/wal; }; exec postgres-entrypoint.sh postgres
            """
        _ = try await succeed(
            covey,
            [
                "run", "-d", "--name", "db", "--network", "shop", "--volume", "data:/srv/data", "--disk", "1G", "-e",
                "PGDATA=/srv/data/db", "-e", "PATH=/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/bin", "--stop-signal",
                "INT", "--ready", "exec:pg_isready -U postgres", "pg", "sh", "-c", script,
            ])
        try await awaitDatabase(covey)
        _ = try await ask(covey, "CREATE TABLE t (n bigint PRIMARY KEY, body text)")
        let load = """
            DO $$ BEGIN FOR i IN 1..100000000 LOOP
              INSERT INTO t VALUES (i, md5(i::text)); COMMIT; PERFORM pg_sleep(0.01);
            END LOOP; END $$
            """
        _ = try await succeed(covey, ["exec", "-d", "--user", "postgres", "db", "--", "psql", "-qc", load])
        try await eventually("rows are committed", within: .seconds(120)) { try await committed(covey) > 100 }
    }

    private func committed(_ covey: Covey) async throws -> Int {
        try #require(Int(try await ask(covey, "SELECT coalesce(max(n), 0) FROM t").joined()))
    }

    private func expectRows(_ covey: Covey, atLeast count: Int) async throws {
        try await awaitDatabase(covey)
        let whole = try await ask(
            covey, "SELECT max(n) >= \(count), count(*) = max(n), bool_and(body = md5(n::text)) FROM t")
        #expect(whole == ["t|t|t"])
        _ = try await succeed(
            covey, ["exec", "--user", "postgres", "db", "--", "pg_amcheck", "--install-missing", "-t", "t"])
        #expect(try await succeed(covey, ["network", "inspect", "shop"]).text.contains("egress: closed"))
    }

    @Test("PostgreSQL under load is backed up to S3, and a new root restores every earlier commit")
    func deletedRoot() async throws {
        try await TestNetwork.with { network in
            try await Servers.with(enter: network.enterHost) { servers in
                try await servers.startS3()
                let add = ["backup", "store", "add", "offsite", "s3:http://127.0.0.1:9000/bucket"] + servers.s3Options
                var count = 0
                try await TestHost.with(in: network, kernel: true, templates: false) { host in
                    let covey: Covey = { try await host.run($0, limit: Self.long) }
                    try await startDatabase(covey)
                    _ = try await succeed(covey, add)
                    count = try await committed(covey)
                    let id = try await succeed(covey, ["backup", "create", "-q", "db"]).lines.joined()
                    #expect(try await committed(covey) > count)
                    _ = try await succeed(covey, ["backup", "verify", id])
                    for (kind, name) in [("vm", "db"), ("volume", "data"), ("image", "pg")] {
                        #expect(try await succeed(covey, [kind, "ls", "-q"]).lines == [name])
                    }
                    _ = try await succeed(covey, ["system", "bundle", "\(host.folder)/bundle"])
                    let shown =
                        try await runScript(
                            #"cat "$1/daemon.log" "$1"/r/state/audit/*; tar -xOf "$1/bundle""#, host.folder
                        ).text
                        + succeed(covey, ["backup", "store", "ls", "-o", "json"]).text
                    #expect(
                        shown.contains("offsite") && !shown.contains(Servers.password)
                            && !shown.contains(Servers.secretKey))
                }
                try await TestHost.with(in: network, templates: false) { host in
                    let covey: Covey = { try await host.run($0, limit: Self.long) }
                    _ = try await succeed(covey, add)
                    let id = try await succeed(covey, ["backup", "ls", "-q", "db"]).lines.joined()
                    _ = try await succeed(covey, ["backup", "restore", id, "--as", "db"])
                    try await expectRows(covey, atLeast: count)
                }
            }
        }
    }

    @Test("a schedule follows a replicated VM to another node, and a single host restores it")
    func fromCluster() async throws {
        try await LocalCluster.with { cluster in
            let a = cluster.a
            let covey: Covey = { try await a.run($0) }
            let token = try await a.succeed("cluster", "init", "-q", "--advertise", a.address).lines.joined()
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await startDatabase(covey)
            try #require(try await cluster.b.join(token).code == 0)
            let pid = try readText("\(cluster.c.root).pid").dropLast()
            try await Servers.with(enter: ["/usr/bin/nsenter", "--net=/proc/\(pid)/ns/net", "--"]) { servers in
                try await servers.startS3(on: cluster.c.address)
                let add =
                    ["backup", "store", "add", "offsite", "s3:http://\(cluster.c.address):9000/bucket"]
                    + servers.s3Options
                _ = try await succeed(covey, add)
                try await a.succeed("vm", "set", "db", "--ha", "--replicate", "5s")
                try await a.succeed("backup", "schedule", "db", "--every", "1m", "--keep", "1")
                try await eventually("it is backed up", within: Self.long) {
                    try await a.machine("db").status.backup?.lastBackup != nil
                }
                try await a.succeed("vm", "migrate", "db", "--to", "b")
                let count = try await committed(covey)
                let moved = try await a.awaitReplica(of: "db").takenAt
                try await eventually("the other node has backed it up, and expired the rest", within: Self.long) {
                    guard let status = try await a.machine("db").status.backup, status.takenAt ?? moved > moved else {
                        return false
                    }
                    return try await a.succeed("backup", "ls", "-q").lines == [status.lastBackup?.description]
                }
                try await a.succeed("backup", "schedule", "db", "--off")
                let id = try await a.succeed("backup", "create", "-q", "db").lines.joined()
                for host in [a, cluster.b] { try await host.powerOff() }

                let single: Covey = { try await cluster.c.run($0) }
                _ = try await succeed(single, add)
                #expect(try await succeed(single, ["backup", "restore", id]).error.contains("failover is off"))
                try await expectRows(single, atLeast: count)
            }
        }
    }

    @Test("a VM that has just been run is backed up, and its copy starts beside it on another port")
    func besideOriginal() async throws {
        try await TestHost.with(kernel: true, templates: false) { host in
            try await host.succeed(
                "backup", "store", "add", "s", "\(host.folder)/store", "--password-file", "/etc/hostname")
            try await host.succeed(
                "run", "-d", "--name", "web", "--claim-at-start", "-p", "18480:80", "busybox", "--", "httpd", "-f")
            let id = try await host.succeed("backup", "create", "-q", "web", limit: Self.long).lines.joined()
            try await host.succeed("backup", "restore", id, "--as", "copy", limit: Self.long)
            let ports = try await host.succeed("vm", "inspect", "copy", "-o", "json").text
            #expect(ports.contains(#""guestPort""#) && !ports.contains("18480"), "\(ports)")
            for name in ["web", "copy"] { #expect(try await host.inspect(name).status.phase == "running") }
            #expect(try await host.succeed("backup", "inspect", id, "-o", "json").text.contains(#""rootDisk""#))
            #expect(try await host.succeed("backup", "store", "rm", "s").lines == ["s"])
        }
    }

    @Test("each fault has a clear error and lists no backup, and the earlier backup still restores")
    func faults() async throws {
        try await TestHost.with(start: false, templates: false) { host in
            try await runScript(#"mount -t tmpfs -o size=2500m covey-test "$1""#, host.root)
            try host.configure("")
            try await host.start()
            try await host.importKernel()
            try await Servers.with(enter: host.enter) { servers in
                let covey: Covey = { try await host.run($0, limit: Self.long) }
                func expectFailure(_ outcome: Outcome, _ text: String) {
                    #expect(outcome.code != 0 && outcome.isClearError && outcome.error.contains(text), "\(outcome)")
                }
                func write(megabytes: Int) async throws {
                    try await host.succeed(
                        "exec", "db", "--", "dd", "if=/dev/urandom", "of=/data/big", "bs=1M", "count=\(megabytes)")
                }
                func awaitUpload() async throws {
                    try await eventually("restic reads the disks") {
                        try HostProcess.all().contains { process in
                            process.parent == host.daemon && process.arguments.contains("disks.tar")
                        }
                    }
                }
                try await servers.startS3()
                let relay = try await servers.start("relay", port: 9001, "9000")
                _ = try await succeed(
                    covey, ["backup", "store", "add", "s3", "s3:http://127.0.0.1:9001/bucket"] + servers.s3Options)
                try await host.succeed("volume", "create", "data", "--size", "256M")
                try await host.succeed(
                    "vm", "create", "--name", "db", "--volume", "data:/data", "--disk", "64M", "busybox")
                try await host.succeed("exec", "db", "--", "sh", "-c", "echo first >/data/f")
                let first = try await succeed(covey, ["backup", "create", "-q", "db"]).lines
                try await write(megabytes: 60)

                async let killed = host.run("backup", "create", "db", limit: Self.long)
                try await awaitUpload()
                try await host.killDaemon()
                try await host.start()
                expectFailure(try await killed, "the daemon stopped during the backup")

                async let cut = host.run("backup", "create", "db", limit: Self.long)
                try await awaitUpload()
                try await Task.sleep(for: .seconds(1))  // restic derives its key first.
                try relay.send(SIGKILL)
                expectFailure(try await cut, "backup store s3 cannot be reached")
                #expect(try await host.succeed("vm", "explain", "db").text.contains("BackedUp is false"))
                try await servers.start("relay", port: 9001, "9000")

                let filler = "\(host.root)/filler"
                try await runScript(
                    #"fallocate -l "$2" "$1""#, filler, "\(try freeSpace(in: host.root).bytes - (100 << 20))")
                expectFailure(try await covey(["backup", "create", "db"]), "free")
                expectFailure(try await covey(["backup", "verify"] + first), "free")
                try removeFile(filler)

                let wrong = [
                    "backup", "store", "add", "x", "s3:http://127.0.0.1:9001/bucket", "--password-file",
                    "/etc/hostname",
                ]
                expectFailure(
                    try await covey(wrong + servers.s3Options.suffix(2)), "password of backup store x is wrong")
                #expect(try await succeed(covey, ["backup", "ls", "-q"]).lines == first)
                _ = try await succeed(covey, ["backup", "restore", "--as", "again"] + first)
                #expect(try await host.guest("again", "cat /data/*").lines == ["first"])
                #expect(try listFolder("\(host.root)/vms/.disk-copies").isEmpty)

                // An SFTP store, on a file system that fills.
                try await servers.start("sftp", port: 2222, servers.directory)
                let files = "\(servers.directory)/files"
                try await runScript(#"mount -t tmpfs -o size=400m covey-test "$1""#, files)
                defer { _ = try? ProgramOutput(of: ["/bin/umount", "-l", files]) }
                _ = try await succeed(
                    covey,
                    ["backup", "store", "add", "nas", "sftp://me@127.0.0.1:2222//repo"] + servers.s3Options.prefix(2)
                        + [
                            "--credentials-file", "\(servers.directory)/key", "--known-hosts",
                            "\(servers.directory)/known_hosts",
                        ])
                func packs() async throws -> Set<String> {
                    Set(try await runScript(#"find "$1/repo/data" -type f -size +1M"#, files).lines)
                }
                let good = try await succeed(covey, ["backup", "create", "-q", "again", "--store", "nas"]).lines
                let shared = try await packs()
                let bad = try await succeed(covey, ["backup", "create", "-q", "db", "--store", "nas"]).lines
                for pack in try await packs().subtracting(shared) {
                    try await runScript(#"printf damage | dd of="$1" bs=1 seek=5000 conv=notrunc"#, pack)
                }
                expectFailure(try await covey(["backup", "verify"] + bad), "damaged")
                _ = try await succeed(covey, ["backup", "rm"] + bad)

                try await runScript(
                    #"fallocate -l "$2" "$1/filler""#, files, "\(try freeSpace(in: files).bytes - (8 << 20))")
                expectFailure(try await covey(["backup", "create", "db", "--store", "nas"]), "no space")
                _ = try await succeed(covey, ["backup", "verify"] + good)
                #expect(try await succeed(covey, ["backup", "ls", "-q", "--store", "nas"]).lines == good)
                #expect(try await succeed(covey, ["vm", "ls", "-q"]).lines == ["again", "db"])
            }
        }
    }
}
