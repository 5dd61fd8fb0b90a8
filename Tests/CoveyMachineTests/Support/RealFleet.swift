import CoveyHistories
import CoveyModel
import CoveySystem
import FoundationEssentials
import Glibc
import Synchronization
import Testing

/// Runs generated histories on a ``LocalCluster``: real daemons, etcd and QEMU. Its hosts share one disk, which stays free.
final class RealFleet: Fleet {
    private struct List<Item: Decodable>: Decodable { let items: [Item] }

    private let cluster: LocalCluster
    private let cut = Mutex<Set<String>>([])
    private let doomed = Mutex<Task<Void, any Error>?>(nil)
    private let launched = Mutex<[Task<Reply, any Error>]>([])

    var hosts: [String] { cluster.hosts.map(\.name) }
    var directory: String { cluster.directory }
    var now: Timestamp { Timestamp(milliseconds: Int64(Date().timeIntervalSince1970 * 1000)) }

    var materials: Materials {
        Materials(
            image: "\(directory)/image", kernel: cluster.programs.kernelPackage, diskMebibytes: 128,
            isSimulated: false)
    }

    /// Forms the cluster.
    init(_ cluster: LocalCluster) async throws {
        self.cluster = cluster
        try await runScript(
            #"mkdir -p "$1/bin"; cd "$1/bin"; cp /bin/busybox .; for name in sh cat dd head tr awk sleep fsfreeze; do ln -s busybox $name; done"#,
            materials.image)
        try await cluster.form()
    }

    private func host(_ name: String) throws -> LocalCluster.Host {
        try #require(cluster.hosts.first { $0.name == name })
    }

    func pass(_ duration: Duration) async throws { try await Task.sleep(for: duration) }

    func isOverdue(since start: (time: Timestamp, real: ContinuousClock.Instant)) -> Bool {
        start.real.duration(to: .now) > .seconds(400)
    }

    func covey(_ words: [String], on host: String) async throws -> Reply {
        print("\(now) \(host)$ covey \(words.joined(separator: " "))")
        fflush(nil)
        let isLong = ["system", "node", "kernel", "image"].contains(words[0])
        let outcome = try await run(words, on: host, seconds: isLong ? 200 : 60)
        return Reply(code: outcome.code == 137 ? nil : outcome.code, output: outcome.text, error: outcome.error)
    }

    func launch(_ words: [String], on host: String) {
        launched.withLock { $0.append(Task { try await covey(words, on: host) }) }
    }

    func awaitLaunched() async throws {
        while let command = launched.withLock({ $0.popLast() }) { _ = try await command.value }
    }

    /// SIGKILL, because the CLI would cancel its operation on any other signal.
    private func run(_ words: [String], on name: String, seconds: Int) async throws -> Outcome {
        try await runProgram(
            "timeout", ["-s", "KILL", "\(seconds)", cluster.programs.covey] + words,
            environment: try host(name).environment,
            limit: .seconds(seconds + 60))
    }

    func records(from host: String, withOperations: Bool) async throws -> Records? {
        struct Unreadable: Error {}
        func read<T: Decodable>(_ words: String...) async throws -> T {
            let outcome = try await run(words + ["-o", "json"], on: host, seconds: 30)
            try #require(outcome.code != 2, "\(outcome)")
            guard outcome.code == 0 else { throw Unreadable() }
            return try JSONDecoder().decode(T.self, from: Data(outcome.bytes))
        }
        var records = Records()
        do {
            records.nodes = (try await read("cluster", "status") as ClusterStatus).nodes
            records.machines = (try await read("vm", "ls") as List<VirtualMachine>).items
            records.volumes = (try await read("volume", "ls") as List<Volume>).items
            records.images = (try await read("image", "ls") as List<Image>).items
            records.kernels = (try await read("kernel", "ls") as List<Kernel>).items
            records.snapshots = (try await read("snapshot", "ls") as List<Snapshot>).items
            records.services = (try await read("service", "ls") as List<ReplicatedService>).items
            records.pools = (try await read("pool", "ls") as List<Pool>).items
            if withOperations {
                records.operations = (try await read("operation", "ls") as List<CoveyModel.Operation>).items
            }
        } catch is Unreadable { return nil }
        // A host that was removed answers as a standalone one.
        return records.nodes.isEmpty ? nil : records
    }

    // MARK: Hosts

    func apply(_ event: HostEvent, to name: String) async throws {
        print("\(now) \(name): \(event.rawValue)")
        let host = try host(name)
        switch event {
        case .killDaemon: try await host.stop(SIGKILL)
        case .stopDaemon: try await host.stop()
        case .powerOff:
            try await doomed.withLock { $0.take() }?.value
            try await cluster.script(["off", name])
            if cut.withLock({ $0.contains(name) }) { try await host.cutEtcd(true) }
        case .start:
            try await host.start(waits: false)
            try await pass(.seconds(3))
        case .cut, .reconnect:
            cut.withLock { _ = event == .cut ? $0.update(with: name) : $0.remove(name) }
            try await host.cutEtcd(event == .cut)
        case .fillDisk, .crowdDisk, .freeDisk, .slowDown, .speedUp:
            throw CoveyError(.unsupported, "the hosts are not simulated")
        }
    }

    func doom(_ host: String, delay: Int) {
        doomed.withLock { doomed in
            doomed = Task { [cluster] in
                try await Task.sleep(for: .milliseconds(25 * delay))
                try await cluster.script(["off", host])
            }
        }
    }

    func join(_ name: String, through member: String) async throws {
        let (host, member) = (try host(name), try self.host(member))
        try await eventually("host \(name) has joined", within: .seconds(240)) {
            guard (try? await host.status().state) == .standalone else { return false }
            let token = try await member.run("cluster", "token", "create", "-q")
            guard token.code == 0 else { return false }
            return try await host.join(token.lines.joined()).code == 0
        }
        try await cluster.awaitVoters(member)
    }

    func restore(_ file: String, on name: String) async throws {
        try await pass(.seconds(15))
        var restored = try await host(name).restore("\(file) --replace")
        // A worker refuses, and names the voter.
        if restored.code == 4, let voter = cluster.hosts.first(where: { restored.error.contains($0.address) }) {
            restored = try await voter.restore("\(file) --replace")
        }
        try #require(restored.code == 0, "\(restored)")
    }

    // MARK: Guests

    /// Runs a script for each disk of a guest, with `$serial` and `$device`.
    private func eachDisk(_ script: String, of machine: VirtualMachine, on host: String) async throws -> Outcome {
        let loop = "for d in /sys/block/vd*; do serial=$(cat $d/serial) device=/dev/${d##*/}; \(script); done"
        return try await run(["exec", machine.metadata.name, "--", "/bin/sh", "-ec", loop], on: host, seconds: 30)
    }

    func markers(of machine: VirtualMachine, on host: String) async throws -> [String: String]? {
        let read = try await eachDisk(#"echo $serial $(head -c 32 $device | tr -d '\000')"#, of: machine, on: host)
        guard read.code == 0 else { return nil }
        return read.lines.map { $0.split(separator: " ") }.reduce(into: [:]) { markers, words in
            markers[String(words.first ?? "")] = HostFiles.marker(in: Array(words.dropFirst().joined().utf8))
        }
    }

    func write(_ marker: String, to serial: String, of machine: VirtualMachine, on host: String) async throws -> Bool {
        // The marker shares a block with the superblock. A freeze empties the journal, whose replay would overwrite it.
        let write = """
            printf %s \(marker) | dd of=$device bs=32 conv=sync,fsync,notrunc
            for path in $(awk -v device=$device '$1 == device { print $2 }' /proc/mounts); do
                fsfreeze --freeze $path; fsfreeze --unfreeze $path
            done
            echo written
            """
        let outcome = try await eachDisk("if [ $serial = \(serial) ]; then \(write); fi", of: machine, on: host)
        print("\(now) write \(marker) in \(machine.metadata.name): \(outcome.lines.joined()), exit \(outcome.code)")
        return outcome.code == 0 && outcome.lines == ["written"]
    }

    func vmms(on name: String) throws -> Set<MachineID> {
        struct Identity: Decodable { let instance: String }
        let identity = try JSONDecoder().decode(
            Identity.self, from: Data(try readFile("\(directory)/\(name)/state/identity.json")))
        return Set(
            try HostProcess.all().filter { $0.groups.contains("/covey-\(identity.instance)") }.compactMap(\.machine))
    }

    /// ``RunLedger`` looks for double runs.
    func violation() -> Violation? { nil }
}
