import CCovey
import CoveyCLI
import CoveyCluster
import CoveyDaemon
import CoveyHistories
import CoveyModel
import CoveyPKI
import CoveyRepositories
import CoveyServer
import CoveySystem
import CoveyTesting
import CoveyVMM
import FoundationEssentials
import Glibc
import Subprocess
import Synchronization
import Testing

/// A cluster in this process. Each host's root is a tmpfs, and time advances only while nothing else can happen.
final class SimulatedFleet: StoreSharingFleet {
    private static let capacity = "size=8g"

    let directory = "/tmp/cvy-h-\(UInt32.random(in: .min ... .max))"
    let hosts: [String]
    let backups: SimulatedBackupEngine
    let etcd: SimulatedEtcd
    /// The cluster whose backup stores it shares.
    private let original: SimulatedFleet?
    private let nodes: [SimulatedNode]
    private let found = Mutex<Violation?>(nil)
    private let launched = Mutex<[Task<Void, Never>]>([])

    var materials: Materials {
        Materials(
            image: "\(directory)/image", kernel: "\(directory)/kernel", diskMebibytes: 16, isSimulated: true,
            trashTime: SimulatedDaemon.trashTime)
    }

    var now: Timestamp { etcd.now }

    private init(count: Int, hasNetworks: Bool, beside original: SimulatedFleet? = nil) throws {
        self.original = original
        backups = original?.backups ?? SimulatedBackupEngine()
        etcd = SimulatedEtcd(at: original?.now)
        let ca = try CertificateAuthority(name: "test", now: Date())
        let network = "127.\(Int.random(in: 1...254)).\(Int.random(in: 0...255))"
        hosts = original == nil ? Array(["a", "b", "c", "d", "e"].prefix(count)) : ["x"]
        nodes = try hosts.enumerated().map { [directory, etcd, backups] number, name in
            try SimulatedNode(
                name, address: try #require(IPAddress("\(network).\(number + 1)")), ca: ca, in: directory, etcd: etcd,
                backups: backups, hasNetworks: hasNetworks)
        }
    }

    static func with<T>(hosts count: Int, networks: Bool = false, _ body: (any Fleet) async throws -> T) async throws
        -> T
    {
        try await use(try SimulatedFleet(count: count, hasNetworks: networks), body)
    }

    func withSecondCluster(_ body: (any Fleet) async throws -> Reply?) async throws -> Reply? {
        try await Self.use(try SimulatedFleet(count: 1, hasNetworks: nodes[0].hasNetworks, beside: self), body)
    }

    private static func use<T>(_ fleet: SimulatedFleet, _ body: (any Fleet) async throws -> T) async throws -> T {
        let result: Result<T, any Error>
        do {
            try await fleet.form()
            result = .success(try await body(fleet))
        } catch { result = .failure(error) }
        for command in fleet.launched.withLock(\.self) { command.cancel() }
        for node in fleet.nodes {
            try await node.powerOff()
            covey_unmount(node.root, COVEY_UNMOUNT_DETACH)
        }
        fleet.etcd.close()
        _ = try await Quiescence.wait()
        try removeTree(fleet.directory)
        return try result.get()
    }

    private func form() async throws {
        for node in nodes {
            try makeFolder(node.root)
            try check("mount", node.root) { covey_mount("tmpfs", node.root, "tmpfs", 0, Self.capacity) }
        }
        try writeFileAtomically("\(directory)/kernel", [1])
        try makeFolder("\(directory)/tree/bin")
        try writeFileAtomically("\(directory)/tree/bin/sh", Array("#!/bin/sh\n".utf8), mode: 0o755)
        try await run("mke2fs", "-q", "-t", "ext4", "-d", "\(directory)/tree", "\(directory)/image", "1M")
        let repositories = try await etcd.open(etcd.store)
        try await repositories.nodes.formCluster(id: "test")
        for node in nodes { try await enroll(node) }
        for node in nodes { node.start() }
        try await pass(.seconds(2))
    }

    private func enroll(_ node: SimulatedNode) async throws {
        let records = try await etcd.open(etcd.store).nodes
        try await records.claim(node.name, for: node.id)
        try await records.register(node.record)
        etcd.votes.withLock { $0[node.name] = true }
        node.change(isMember: true)
    }

    func node(_ host: String) throws -> SimulatedNode { try #require(nodes.first { $0.name == host }) }

    private func run(_ words: String...) async throws {
        let result = try await Subprocess.run(.name("env"), arguments: Arguments(words), output: .discarded)
        guard result.terminationStatus.isSuccess else { throw CoveyError(.failure, "\(words) has failed") }
    }

    // MARK: Time

    func pass(_ duration: Duration) async throws {
        let end = etcd.clock.now.advanced(by: duration)
        try await rest()
        while etcd.clock.now < end { try await tick(min(.seconds(2), etcd.clock.now.duration(to: end))) }
    }

    /// Some deadlines and polls are on the real clock, so a verdict waits for that too.
    func isOverdue(since start: (time: Timestamp, real: ContinuousClock.Instant)) -> Bool {
        now.since(start.time) > .seconds(400) && start.real.duration(to: .now) > .seconds(3)
    }

    private func tick(_ duration: Duration) async throws {
        etcd.advance(by: duration)
        original?.etcd.advance(by: duration)
        for node in nodes + (original?.nodes ?? []) { node.enforceFence() }
        try await rest()
    }

    private func rest() async throws {
        if try await !Quiescence.wait() { throw Violation(.recovers, "a daemon is spinning") }
        let running = nodes.flatMap { node in node.vmms.filter(\.cpusRun).map { ($0.plan.machine, node.name) } }
        for (id, places) in Dictionary(grouping: running, by: \.0) where places.count > 1 {
            found.withLock { $0 = $0 ?? Violation(.runsOnce, "vm \(id) runs on \(places.map(\.1))") }
        }
    }

    /// Lets time pass until `body` has returned. Returns nil if it had to be cancelled.
    private func drive<T: Sendable>(for limit: Duration, _ body: @escaping @Sendable () async -> T) async throws -> T? {
        let result = Shared<T?>(nil)
        let task = Task {
            let value = await body()
            result.use { $0 = value }
        }
        let end = etcd.clock.now.advanced(by: limit)
        var step = Duration.milliseconds(250)
        try await rest()
        while result.use({ $0 == nil }), etcd.clock.now < end {
            try await tick(step)
            step = min(step * 2, .seconds(2))
        }
        for _ in 0..<30 where result.use({ $0 == nil }) {
            try await Task.sleep(for: .milliseconds(10))
            try await rest()
        }
        defer { task.cancel() }
        return result.use { $0 }
    }

    // MARK: Commands

    func covey(_ words: [String], on host: String) async throws -> Reply {
        let (streams, socket) = (Shared<[Int32: String]>([:]), try node(host).paths.socket)
        let code = try await drive(for: .seconds(words.first == "system" || words.first == "node" ? 120 : 30)) {
            await CommandLineProgram.run(arguments: ["--host", "unix:\(socket)"] + words) { file, text in
                streams.use { $0[file, default: ""] += text }
            }
        }
        let reply = streams.use { Reply(code: code, output: $0[1] ?? "", error: $0[2] ?? "") }
        if getenv("COVEY_HISTORY_LOG") != nil { print("\(host)$ covey \(words.joined(separator: " ")): \(reply)") }
        return reply
    }

    /// The same for a command that polls on the real clock, which it is given time for.
    func complete(_ words: [String], on host: String) async throws -> Reply {
        let socket = try node(host).paths.socket
        let streams = Shared<[Int32: String]>([:])
        let code = Shared<Int32?>(nil)
        let command = Task {
            let result = await CommandLineProgram.run(arguments: ["--host", "unix:\(socket)"] + words) { file, text in
                streams.use { $0[file, default: ""] += text }
            }
            code.use { $0 = result }
        }
        defer { command.cancel() }
        let end = etcd.clock.now.advanced(by: .seconds(900))
        try await rest()
        while code.use({ $0 == nil }), etcd.clock.now < end {
            try await tick(.milliseconds(500))
            if code.use({ $0 == nil }) { try await Task.sleep(for: .milliseconds(20)) }
        }
        let reply = streams.use { Reply(code: code.use { $0 }, output: $0[1] ?? "", error: $0[2] ?? "") }
        if getenv("COVEY_HISTORY_LOG") != nil { print("\(host)$ covey \(words.joined(separator: " ")): \(reply)") }
        return reply
    }

    /// Calls the Docker API of a host. Returns the response's body.
    @discardableResult
    func docker(_ method: String, _ path: String, _ body: String? = nil, on host: String) async throws -> String {
        let node = try node(host)
        if !node.servesDocker.exchange(true, ordering: .sequentiallyConsistent) {
            try await apply(.stopDaemon, to: host)
            try await apply(.start, to: host)
            try await pass(.seconds(4))
        }
        let client = UnixHTTPClient(socket: node.dockerSocket, reactor: try SimulatedDaemon.reactor.get())
        let reply = try await drive(for: .seconds(60)) {
            try? await client.send(method, path, body: body.map { Array($0.utf8) }, within: .seconds(120))
        }
        let (status, bytes) = try #require(reply ?? nil, "\(method) \(path) has no response")
        let text = String(decoding: bytes, as: UTF8.self)
        try #require(status < 300, "\(method) \(path): \(text)")
        return text
    }

    func createSecret(_ name: String, hosts: [HostPattern] = []) async throws {
        let keys = NodeKeyRing(directory: "\(directory)/secret-keys", peers: nil)
        _ = try await SecretVault(try await etcd.open(etcd.store), keys: keys).create(
            .standard, name: name, labels: [:], spec: SecretSpec(hosts: hosts), value: SecretValue("value"),
            requestID: "\(UUID())")
    }

    /// Whether a host has lost its power since ``doom(_:delay:)``, which then ends.
    func endDoom(of host: String) throws -> Bool { try node(host).endDoom() }

    func launch(_ words: [String], on host: String) async throws {
        let arguments = ["--host", "unix:\(try node(host).paths.socket)"] + words
        launched.withLock { $0.append(Task { _ = await CommandLineProgram.run(arguments: arguments) { _, _ in } }) }
        try await rest()
    }

    func awaitLaunched() async throws {
        while let command = launched.withLock({ $0.popLast() }) {
            _ = try await drive(for: .seconds(120)) { await command.value }
            command.cancel()
        }
    }

    func records(from host: String, withOperations: Bool) async throws -> Records? {
        let repositories = try await etcd.open(etcd.store)
        var records = Records()
        let present = try await repositories.nodes.present()
        records.nodes = try await repositories.nodes.list().items.map { node in
            var node = node
            let state: Condition.State = present.contains(node.metadata.id) ? .yes : .no
            node.status.conditions.set(Condition(type: "Ready", state: state, reason: "", message: "", since: now))
            return node
        }
        records.machines = try await repositories.machines.list().items
        records.volumes = try await repositories.volumes.list().items
        records.images = try await repositories.images.list().items
        records.kernels = try await repositories.kernels.list().items
        records.snapshots = try await repositories.snapshots.list().items
        records.services = try await repositories.services.list().items
        records.pools = try await repositories.pools.list().items
        records.stackRecords = try await repositories.stacks.list().items
        records.tasks = try await repositories.tasks.list().items.map(\.metadata.name).sorted()
        records.secrets = try await repositories.secrets.list().items.map(\.metadata.name).sorted()
        if withOperations { records.operations = try await repositories.operations.list().items }
        return records
    }

    // MARK: Hosts

    func apply(_ event: HostEvent, to host: String) async throws {
        let node = try node(host)
        switch event {
        case .killDaemon, .stopDaemon:
            guard try await drive(for: .seconds(90), { await node.stop(killing: event == .killDaemon) }) != nil else {
                throw Violation(.recovers, "the daemon of \(host) does not stop")
            }
        case .powerOff: try await node.powerOff()
        case .start: node.start()
        case .cut, .reconnect: node.change(isCut: event == .cut)
        case .slowDown, .speedUp: node.isSlow.store(event == .slowDown, ordering: .sequentiallyConsistent)
        case .fillDisk, .crowdDisk:
            var facts = statvfs()
            try check("statvfs", node.root) { statvfs(node.root, &facts) }
            let spare = event == .crowdDisk ? UInt(ByteCount.mebibytes(1536).bytes) / facts.f_frsize : 0
            try resize(node, "nr_blocks=\(max(1, facts.f_blocks - facts.f_bfree + spare))")
        case .freeDisk: try resize(node, Self.capacity)
        }
        try await rest()
    }

    private func resize(_ node: SimulatedNode, _ option: String) throws {
        try check("mount", node.root) { covey_mount("tmpfs", node.root, "tmpfs", COVEY_MOUNT_REMOUNT, option) }
    }

    /// Makes every start of a VMM fail on a host.
    func failLaunches(on host: String, _ fails: Bool = true) throws {
        try node(host).machine.fail("launch", with: fails ? CoveyError(.failure, "the VMM cannot start") : nil)
    }

    /// Makes every round of a running VM's replication fail on a host.
    func failCaptures(on host: String) throws {
        try node(host).machine.fail("capture", with: CoveyError(.failure, "the VMM cannot capture its disks"))
    }

    func doom(_ host: String, delay: Int) throws { try node(host).doom(afterCalls: delay) }

    func join(_ host: String, through member: String) async throws {
        try await pass(.seconds(8))
        try await apply(.stopDaemon, to: host)
        try await enroll(try node(host))
        try await apply(.start, to: host)
    }

    func restore(_ file: String, on host: String) async throws {
        try await pass(.seconds(15))
        try await etcd.restore(file, on: try node(host).id)
    }

    // MARK: Guests

    private func guest(_ machine: VirtualMachine, on host: String) throws -> SimulatedHost.Process? {
        try node(host).vmms.first { $0.plan.machine == machine.metadata.id && $0.cpusRun }
    }

    func markers(of machine: VirtualMachine, on host: String) throws -> [String: String]? {
        try guest(machine, on: host)?.writableDisks.reduce(into: [:]) { markers, disk in
            guard let sector = try? SimulatedDisk(disk).first else {
                throw Violation(.keepsWrites, "vm \(machine.metadata.name) runs, but \(disk.path) or a layer is gone")
            }
            markers[disk.serial] = HostFiles.marker(in: sector)
        }
    }

    func write(_ marker: String, to serial: String, of machine: VirtualMachine, on host: String) async throws -> Bool {
        guard let disk = try guest(machine, on: host)?.writableDisks.first(where: { $0.serial == serial }) else {
            return false
        }
        let sector = Array(marker.utf8) + [UInt8](repeating: 0, count: SimulatedDisk.sector - marker.utf8.count)
        do {
            if disk.format == .raw {
                let file = try openFile(disk.path, .writeOnly)
                try writeAll(file.raw, sector)
            } else {
                try writeFileAtomically("\(directory)/sector", sector)
                try await run(
                    "qemu-io", "-f", "qcow2", "-c", "write -s \(directory)/sector 0 512", disk.path)
            }
            return true
        } catch { return false }
    }

    func vmms(on host: String) throws -> Set<MachineID> { Set(try node(host).vmms.map(\.plan.machine)) }

    func violation() -> Violation? {
        if let node = nodes.first(where: { node in !node.isMember && etcd.votes.withLock { $0[node.name] != nil } }) {
            return Violation(.recovers, "\(node.name) has left the cluster, but etcd still counts on its member")
        }
        return found.withLock { $0 }
            ?? nodes.lazy.compactMap { node in
                node.failure.map { Violation(.recovers, "the daemon of \(node.name) has exited: \($0)") }
            }.first
    }
}

private final class Shared<Value: Sendable>: Sendable {
    private let value: Mutex<Value>

    init(_ value: Value) { self.value = Mutex(value) }

    func use<T: Sendable>(_ body: (inout Value) -> T) -> T { value.withLock { body(&$0) } }
}
