import CoveyModel
import CoveySystem
import Testing

extension LocalCluster.Host {
    /// What 15 requests from this host to a URL return; `failed` stands for each that gets no response.
    func responses(_ url: String) async throws -> Set<String> {
        let fetch = "curl -s -m 20 --noproxy '*' \(url) || { echo failed; exit; }"
        return Set(try await shell("for n in $(seq 15); do \(fetch); done").lines)
    }

    func awaitResponses(_ url: String, _ wanted: Set<String>) async throws {
        var last: Set<String> = []
        do {
            try await eventually(url, within: .seconds(180)) {
                last = try await responses(url)
                return last == wanted
            }
        } catch { throw CoveyError(.deadline, "\(url) returns \(last) on \(name), not \(wanted)") }
    }
}

/// The steps of ``ClusterTests`` for cluster ports. They use its three web servers, and the VM `early` on node a.
struct ClusterPortSteps {
    static let web: Set<String> = ["web-1", "web-2", "web-3"]

    let cluster: LocalCluster

    func run() async throws {
        try await share()
        try await migrate()
    }

    /// Stops the daemon of node c, which has the VM `far`.
    func stopDaemon(far: String) async throws {
        try await cluster.c.stop()
        try await cluster.a.awaitResponses("\(cluster.c.address):8080", Self.web)
        try await cluster.c.awaitResponses("\(cluster.a.address):8080", Self.web.subtracting([far]))
    }

    private func share() async throws {
        let (a, b, c) = (cluster.a, cluster.b, cluster.c)
        for vm in Self.web { try await b.succeed("vm", "set", vm, "--cluster-port", "0.0.0.0:8080:80") }
        for (client, node) in [(a, b), (b, c), (c, a)] {
            try await client.awaitResponses("\(node.address):8080", Self.web)
        }
        try await a.succeed("vm", "pause", "web-1")
        try await a.awaitResponses("\(b.address):8080", ["web-2", "web-3"])
        try await a.succeed("vm", "resume", "web-1")
        let taken = try await a.run("vm", "set", "early", "-p", "8080:80")
        #expect(taken.code == 4 && taken.error.contains("is a cluster port of vm web-"), "\(taken)")
        let row = try await c.succeed("vm", "ports", "web-1").lines.last?.split(separator: " ").map(String.init)
        let owner = try await a.owner(of: "web-1").name
        #expect(row?.suffix(2) == [owner, "0.0.0.0:8080:80"])
    }

    /// A connection through each node stays open while the VM moves away and back, and gives up the port.
    private func migrate() async throws {
        let a = cluster.a
        try await a.succeed("vm", "set", "early", "--cluster-port", "7000:7")
        try await a.succeed("exec", "-d", "early", "nc", "-ll", "-p", "7", "-e", "cat")
        let client = """
            import socket, subprocess, sys, time
            def connect():
                for _ in range(600):
                    try: return socket.create_connection(("127.0.0.1", 7000), 200)
                    except ConnectionRefusedError: time.sleep(0.2)
            connection = connect().makefile("rw")
            move = ["migrate", "early", "--mode", "live", "--to"]
            for words in [move + ["b"], ["set", "early", "--no-cluster-port", "7000"], ["set", "early", "--cluster-port", "7000:7"], move + ["a"]]:
                subprocess.run([sys.argv[1], "--host", sys.argv[2], "vm"] + words, check=True, stdout=2)
                print(words[-1], file=connection, flush=True)
                print(connection.readline(), end="")
            """
        try writeFileAtomically("\(cluster.directory)/client.py", Array(client.utf8))
        let outcome = try await a.shell(
            "python3 \(cluster.directory)/client.py \(cluster.programs.covey) unix:\(a.root)/covey.sock")
        #expect(outcome.lines == ["b", "7000", "7000:7", "a"], "\(outcome)")
        try await a.succeed("vm", "set", "early", "--no-cluster-port", "7000")
    }
}
