import CoveyModel
import CoveySystem
import CoveyTesting
import Glibc
import Synchronization

/// A real etcd member on loopback.
final class TestEtcd: Sendable {
    let client: Int
    private let arguments: [String]
    private let folder: String
    private let child = Mutex<Child?>(nil)

    /// A member that keeps its data in a folder and does not run yet.
    ///
    /// - Parameter enter: The words that begin a command in a network of the test's own.
    init(_ folder: String, enter: [String] = []) throws {
        let client = Int(try reservePorts(2))
        let peer = client + 1
        self.client = client
        self.folder = folder
        arguments =
            enter + [
                "/usr/bin/etcd", "--name", "m", "--data-dir", "\(folder)/etcd", "--log-level", "warn", "--logger",
                "zap",
                "--listen-client-urls", "http://127.0.0.1:\(client)", "--advertise-client-urls",
                "http://127.0.0.1:\(client)", "--listen-peer-urls", "http://127.0.0.1:\(peer)",
                "--initial-advertise-peer-urls", "http://127.0.0.1:\(peer)", "--initial-cluster",
                "m=http://127.0.0.1:\(peer)",
            ]
    }

    /// The address of a store on it.
    func address(_ prefix: String = "test") -> String { "etcd://127.0.0.1:\(client)/\(prefix)" }

    /// Puts other bytes, in hex, in place of a value, and gives the old ones.
    func exchange(_ key: String, with value: String) async throws -> String {
        let script = """
            import subprocess, sys
            endpoint, key, value = sys.argv[1:]
            def control(*words, **more):
                command = ["etcdctl", "--endpoints", endpoint] + list(words)
                words = {"ETCDCTL_API": "3", "PATH": "/usr/bin:/bin"}
                return subprocess.run(command, check=True, capture_output=True, env=words, **more).stdout
            old = control("get", "--print-value-only", key)[:-1]
            assert old
            control("put", key, input=bytes.fromhex(value))
            print(old.hex())
            """
        let outcome = try await runProgram(
            "python3", ["-c", script, "127.0.0.1:\(client)", "test/\(key)", value])
        guard outcome.code == 0 else { throw CoveyError(.failure, "the record \(key) was not exchanged: \(outcome)") }
        return outcome.lines.first ?? ""
    }

    /// Starts it, with what it has.
    func start() throws {
        let started = try Child(arguments, log: "\(folder)/etcd.log")
        child.withLock { $0 = started }
    }

    /// Ends it with SIGKILL; nothing where it does not run.
    func end() async throws {
        guard let running = child.withLock({ $0.take() }) else { return }
        if try running.ending() != nil { return }
        try running.send(SIGKILL)
        _ = try await running.end(within: .seconds(30))
    }
}
