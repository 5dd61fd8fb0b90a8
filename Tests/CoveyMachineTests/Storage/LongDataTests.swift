import CoveyModel
import CoveySystem
import Testing

/// Databases and certificates in machines that are snapshotted, suspended and forked: an image of packages and many
/// rounds, run by a soak.
@Suite("Data of machines that go on", .tags(.machine), .serialized, .host(networking: false))
struct LongDataTests {
    /// One takes minutes under emulation, and a shard has twenty.
    private static let rounds = 5

    /// Money that only changes hands; each trade moves two accounts.
    private static let bank = """
        CREATE TABLE accounts (id int PRIMARY KEY, balance bigint NOT NULL, moves bigint NOT NULL);
        INSERT INTO accounts SELECT i, 1000, 0 FROM generate_series(1, 200) i;
        CREATE TABLE trades (id bigserial PRIMARY KEY, payer int, payee int, amount int);
        CREATE PROCEDURE trade() LANGUAGE plpgsql AS $$
        DECLARE a int; b int; x int;
        BEGIN
          LOOP
            a := 1 + floor(random() * 200)::int; b := 1 + a % 200; x := floor(random() * 100)::int;
            UPDATE accounts SET balance = balance - x, moves = moves + 1 WHERE id = a;
            UPDATE accounts SET balance = balance + x, moves = moves + 1 WHERE id = b;
            INSERT INTO trades (payer, payee, amount) VALUES (a, b, x);
            COMMIT;
            PERFORM pg_sleep(0.005);
          END LOOP;
        END $$;
        """

    private static let shop = """
        PRAGMA journal_mode=WAL;
        CREATE TABLE stock (id INTEGER PRIMARY KEY, n INTEGER);
        INSERT INTO stock VALUES (1, 0), (2, 0);
        CREATE TABLE notes (id INTEGER PRIMARY KEY, body BLOB);
        """

    /// One line, again and again.
    private static let sale = """
        BEGIN IMMEDIATE; UPDATE stock SET n = n + 1 WHERE id = 1; UPDATE stock SET n = n - 1 WHERE id = 2; \
        INSERT OR REPLACE INTO notes VALUES (abs(random()) % 5000, randomblob(500)); COMMIT;
        """

    /// Nobody writes to the other tables, which take most of the time: they are looked at in the last round.
    private static func look(_ round: Int) -> String {
        """
        sqlite3 -cmd '.timeout 60000' /srv/shop.db 'PRAGMA integrity_check; SELECT sum(n) FROM stock;'
        ask() { runuser -u postgres -- psql -Atc "$1"; }
        ask 'SELECT sum(balance), sum(moves) = 2 * (SELECT count(*) FROM trades) FROM accounts'
        check="$(ls /usr/lib/postgresql/*/bin/pg_amcheck) --install-missing --heapallindexed"
        runuser -u postgres -- $check \(round < rounds ? "--table accounts --table trades " : "")postgres && echo whole
        ask 'SELECT sum(checksum_failures) FROM pg_stat_database'
        """
    }

    /// What ``look`` prints where nothing is lost or damaged.
    private static let whole = ["ok", "0", "200000|t", "whole", "0"]

    @Test("databases that are written to are whole in every snapshot, also when its power is lost")
    func databases() async throws {
        let host = try await host(with: "data")
        let cluster = """
            set -e
            version=$(ls /usr/lib/postgresql)
            pg_dropcluster --stop $version main || :
            pg_createcluster --start $version main -- --data-checksums
            """
        try await host.succeed("exec", "data", "--", "sh", "-c", cluster, limit: .seconds(600))
        try await host.succeed(
            "exec", "-i", "data", "--", "runuser", "-u", "postgres", "--", "psql", "-qv", "ON_ERROR_STOP=1",
            input: Array(Self.bank.utf8))
        try await host.succeed("exec", "-i", "data", "--", "sqlite3", "/srv/shop.db", input: Array(Self.shop.utf8))
        try await host.succeed(
            "exec", "-d", "data", "--", "runuser", "-u", "postgres", "--", "psql", "-qc", "CALL trade()")
        try await host.succeed(
            "exec", "-d", "data", "--", "sh", "-c",
            "yes '\(Self.sale)' | sqlite3 -cmd '.timeout 60000' /srv/shop.db")

        for round in 1...Self.rounds {
            let before = try await written(host)
            try await eventually("both are written to in round \(round)", within: .seconds(120)) {
                let now = try await written(host)
                return now.count == 2 && zip(before, now).allSatisfy { $0 + 10 < $1 }
            }
            try await host.succeed("snapshot", "create", "data", "then", limit: .seconds(300))
            try await expectWhole("data", on: host, in: round)
            // The writers of each VM use a whole CPU, so only one runs at a time.
            try await host.succeed("vm", "pause", "data")
            try await host.succeed("snapshot", "restore", "then", "--as", "copy", limit: .seconds(300))
            try await expectWhole("copy", on: host, in: round)

            try await host.succeed("vm", "kill", "--power-off", "copy")
            // An image is made of a whole file system alone, once its journal is read.
            try await host.succeed("image", "promote", "copy", "disk", limit: .seconds(300))
            let checked = try await runProgram(
                "sh", ["-c", "for disk in \(host.root)/images/*/root.ext4; do e2fsck -fn $disk || exit 1; done"],
                limit: .seconds(300))
            #expect(checked.code == 0, "round \(round): \(checked)")
            try await host.succeed("vm", "start", "copy", limit: .seconds(300))
            try await host.ready("copy", generation: 2, within: .seconds(300))
            try await eventually("PostgreSQL has recovered in round \(round)", within: .seconds(180)) {
                try await host.run("exec", "copy", "--", "pg_isready", "-q").code == 0
            }
            try await expectWhole("copy", on: host, in: round)
            try await host.succeed("vm", "rm", "-f", "copy")
            try await host.succeed("image", "rm", "disk")
            try await host.succeed("snapshot", "rm", "then")
            try await host.succeed("vm", "resume", "data")
        }
        try await host.succeed("vm", "rm", "-f", "data")
    }

    private func expectWhole(
        _ name: String, on host: TestHost, in round: Int, sourceLocation: SourceLocation = #_sourceLocation
    ) async throws {
        let seen = try await host.run("exec", name, "--", "sh", "-c", Self.look(round), limit: .seconds(300))
        #expect(seen.lines == Self.whole, "\(name) in round \(round): \(seen)", sourceLocation: sourceLocation)
    }

    /// How much was written until now: trades, and sales.
    private func written(_ host: TestHost) async throws -> [Int] {
        let script = """
            runuser -u postgres -- psql -Atc 'SELECT count(*) FROM trades'
            sqlite3 -cmd '.timeout 60000' /srv/shop.db 'SELECT max(n) FROM stock'
            """
        return try await host.succeed("exec", "data", "--", "sh", "-c", script).lines.compactMap { Int($0) }
    }

    /// Both ends of a connection in one program, the certificate from its standard input.
    private static let handshake = """
        import ssl, sys
        with open("/tmp/tls.pem", "w") as file: file.write(sys.stdin.read())
        server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.load_cert_chain("/tmp/tls.pem")
        client = ssl.create_default_context(cafile="/tmp/tls.pem")
        there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
        waiting = [
            client.wrap_bio(back, there, server_hostname="localhost"),
            server.wrap_bio(there, back, server_side=True),
        ]
        while waiting:
            for end in list(waiting):
                try:
                    end.do_handshake()
                    waiting.remove(end)
                except ssl.SSLWantReadError:
                    pass
        print("shaken")
        """

    @Test("a certificate issued while a machine stood still is good at once after resume, restore and fork")
    func certificate() async throws {
        let host = try await host(with: "tls")
        try await host.succeed("snapshot", "create", "tls", "past", limit: .seconds(300))
        try await host.succeed("vm", "suspend", "tls", limit: .seconds(300))
        // Far longer than what a clock may be late.
        let due = ContinuousClock.now + .seconds(10)
        try await eventually("time has passed") { ContinuousClock.now > due }

        let first = try await issue(host)
        try await host.succeed("vm", "resume", "tls", limit: .seconds(300))
        try await shake(host, "tls", first)
        let second = try await issue(host)
        try await host.succeed("snapshot", "restore", "past", "--as", "again", limit: .seconds(300))
        try await shake(host, "again", second)
        let third = try await issue(host)
        try await host.succeed("fork", "tls", "--name", "copy", limit: .seconds(300))
        try await shake(host, "copy", third)
        try await shake(host, "tls", third)
        try await host.succeed("vm", "rm", "-f", "tls", "again", "copy")
        try await host.succeed("snapshot", "rm", "past")
    }

    /// A key and a certificate that is good from this second on.
    private func issue(_ host: TestHost) async throws -> [UInt8] {
        let (key, certificate) = ("\(host.folder)/tls.key", "\(host.folder)/tls.crt")
        let issued = try await runProgram(
            "openssl",
            [
                "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
                "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out",
                certificate,
            ])
        try #require(issued.code == 0, "\(issued)")
        return try readFile(key) + readFile(certificate)
    }

    private func shake(_ host: TestHost, _ name: String, _ certificate: [UInt8]) async throws {
        let shaken = try await host.run(
            "exec", "-i", name, "--", "python3", "-c", Self.handshake, input: certificate)
        #expect(shaken.text == "shaken\n", "\(name): \(shaken)")
    }

    /// The suite's host with the image, built once, and a machine of it.
    private func host(with machine: String) async throws -> TestHost {
        let host = try await TestHost.current()
        if try await host.run("image", "inspect", "stocked").code != 0 {
            try await host.succeed(
                "image", "build", "debian", "--name", "stocked", "--package", "postgresql", "--package", "sqlite3",
                "--package", "python3", limit: .seconds(900))
        }
        try await host.succeed(
            "vm", "create", "--name", machine, "--memory", "512M", "--disk", "4G", "--timeout", "10m", "stocked",
            limit: .seconds(620))
        return host
    }
}
