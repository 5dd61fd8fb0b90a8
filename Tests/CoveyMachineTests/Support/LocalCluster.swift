import CoveyModel
import CoveySystem
import FoundationEssentials
import Glibc
import Testing

/// The three hosts of `scripts/local-cluster`, each a daemon in a network namespace.
struct LocalCluster: Sendable {
    struct Host: Sendable {
        let cluster: LocalCluster
        let name: String
        let address: String

        var root: String { "\(cluster.directory)/\(name)" }
        var environment: [String: String] {
            ["COVEY_HOST": "unix:\(root)/covey.sock", "XDG_CONFIG_HOME": "\(cluster.directory)/config"]
        }

        func run(_ words: [String], input: [UInt8] = []) async throws -> Outcome {
            try await runProgram(
                cluster.programs.covey, words, environment: environment, input: input, limit: .seconds(300))
        }

        func run(_ words: String...) async throws -> Outcome { try await run(words) }

        @discardableResult
        func succeed(_ words: String..., input: [UInt8] = []) async throws -> Outcome {
            let outcome = try await run(words, input: input)
            guard outcome.code == 0 else {
                throw CoveyError(.failure, "\(name)$ covey \(words.joined(separator: " ")): \(outcome)")
            }
            return outcome
        }

        func join(_ token: String, _ options: String...) async throws -> Outcome {
            try await run(["cluster", "join", "--advertise", address, "--token", token] + options)
        }

        func status() async throws -> ClusterStatus {
            try JSONDecoder().decode(
                ClusterStatus.self, from: Data(try await succeed("cluster", "status", "-o", "json").bytes))
        }

        func inspect(_ vm: String) async throws -> MachineView {
            try MachineView(try await succeed("vm", "inspect", vm, "-o", "json"))
        }

        /// Runs a shell script in the host's namespace.
        func shell(_ script: String) async throws -> Outcome {
            try await cluster.script(["in", name, "sh", "-c", script])
        }

        /// Runs `cluster restore` on the root of its stopped daemon.
        func restore(_ arguments: String) async throws -> Outcome {
            try await shell("\(cluster.programs.covey) cluster restore \(arguments) --root \(root)")
        }

        func start(faultPoint: String? = nil, store: String? = nil, waits: Bool = true) async throws {
            try await cluster.script(["start", name], faultPoint: faultPoint, store: store)
            guard faultPoint == nil, waits else { return }
            try await eventually("daemon \(name) answers", within: .seconds(120)) {
                try await run("cluster", "status").code == 0
            }
        }

        func stop(_ signal: Int32 = SIGTERM) async throws {
            kill(try daemon, signal)
            try await ended()
        }

        func signal(_ signal: Int32) throws { kill(try daemon, signal) }

        /// Kills the daemon, the guard, etcd and every VM, as a power cut would.
        func powerOff() async throws {
            let instance = try await runProgram("jq", ["-r", ".instance", "\(root)/state/identity.json"]).lines.joined()
            try signal(SIGKILL)
            let own = try HostProcess.all().filter {
                $0.groups.contains("/covey-\(instance)") || $0.arguments.contains(instance)
            }
            for process in own { kill(process.pid, SIGKILL) }
            try await ended()
        }

        func machine(_ vm: String) async throws -> VirtualMachine {
            try JSONDecoder().decode(
                VirtualMachine.self, from: Data(try await succeed("vm", "inspect", vm, "-o", "json").bytes))
        }

        /// The host that a VM is bound to.
        func owner(of vm: String) async throws -> Host {
            let id = try await machine(vm).status.node
            let name = try await status().nodes.first { $0.metadata.id == id }?.metadata.name
            return try #require(cluster.hosts.first { $0.name == name })
        }

        func ended() async throws {
            try await eventually("daemon \(name) has exited", within: .seconds(120)) {
                try ProcessFacts(pid: daemon)?.isZombie != false
            }
        }

        private var daemon: Int32 { get throws { try #require(Int32(try readText("\(root).pid").dropLast())) } }
    }

    let programs: Programs
    /// More of the daemons' environment.
    var settings: [String: String] = [:]
    let directory = "/tmp/cvy-c-\(UInt32.random(in: .min ... .max))"

    var a: Host { Host(cluster: self, name: "a", address: "192.0.2.1") }
    var b: Host { Host(cluster: self, name: "b", address: "192.0.2.2") }
    var c: Host { Host(cluster: self, name: "c", address: "192.0.2.3") }

    var hosts: [Host] { [a, b, c] }

    /// Makes the hosts a cluster of three voters.
    func form() async throws {
        let token = try await a.succeed("cluster", "init", "-q", "--advertise", a.address).lines.joined()
        async let second = b.join(token)
        for joined in [try await c.join(token), try await second] { try #require(joined.code == 0, "\(joined)") }
        try await awaitVoters(a)
    }

    func awaitVoters(_ host: Host) async throws {
        try await eventually("three voters are ready", within: .seconds(240)) {
            guard try await host.run("cluster", "status").code == 0 else { return false }
            return try await host.status().nodes.count { $0.status.voter && $0.isReady } == 3
        }
    }

    /// Runs a test with three standalone hosts, and checks that the script removes all of them.
    static func with(settings: [String: String] = [:], _ body: (LocalCluster) async throws -> Void) async throws {
        let cluster = LocalCluster(programs: try await Programs.shared(), settings: settings)
        var instances: [String] = []
        do {
            let made = try await cluster.script(["hosts"])
            try #require(made.code == 0, "\(made)")
            instances = try await runScript(#"jq -r .instance "$1"/*/state/identity.json"#, cluster.directory).lines
            try await body(cluster)
        } catch {
            let logs = try await runProgram("sh", ["-c", "tail -n 15 \(cluster.directory)/*.log"])
            // On one line, since the summary of a run shows only the first.
            Issue.record(error, "\(logs.lines.joined(separator: " ¶ "))")
        }
        if Programs.profileVariable != nil { await cluster.stopDaemons() }
        let removed = try await cluster.script(["down"])
        #expect(removed.code == 0 && !fileExists(cluster.directory), "\(removed)")
        #expect(
            try HostProcess.all().filter { process in instances.contains { process.groups.contains("/covey-\($0)") } }
                == [])
    }

    /// `down` kills the daemons, which then write no profile. A test may have ended some, so their pid files are stale.
    private func stopDaemons() async {
        let roots = Set(hosts.map(\.root))
        func daemons() -> [HostProcess] {
            let all = (try? HostProcess.all()) ?? []
            return all.filter { $0.arguments.contains("daemon") && !roots.isDisjoint(with: $0.arguments) }
        }
        for daemon in daemons() { kill(daemon.pid, SIGTERM) }
        try? await eventually("the daemons have exited", within: .seconds(30)) { daemons().isEmpty }
    }

    @discardableResult
    func script(_ words: [String], faultPoint: String? = nil, store: String? = nil) async throws -> Outcome {
        var environment = ["COVEY": programs.covey, "COVEY_GUEST_KERNEL_ARGUMENTS": "norandmaps"]
        environment.merge(settings) { $1 }
        environment["COVEY_FAULT_POINT"] = faultPoint
        environment["COVEY_STORE"] = store
        return try await runProgram(
            "\(Programs.checkout)/scripts/local-cluster", [words[0], directory] + words.dropFirst(),
            environment: environment,
            limit: .seconds(200))
    }
}
