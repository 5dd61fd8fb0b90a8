import CoveyCluster
import CoveyDaemon
import CoveyGuardProtocol
import CoveyModel
import CoveyPKI
import CoveyRepositories
import CoveyServer
import CoveySystem
import CoveyTesting
import CoveyVMM
import FoundationEssentials
import Glibc
import Logging
import Synchronization
import Testing

/// One host: its power, its link to etcd, its guard, and a daemon that is restarted as systemd would.
final class SimulatedNode: Sendable {
    private struct State {
        var (isOn, isCut, isMember) = (true, false, true)
        var daemon: Task<Void, Never>?
        var link: StoreLink?
        var fence = FenceDeadline()
        /// The store calls until the power fails.
        var callsLeft: Int?
        var failure: String?
    }

    let name: String
    let id: NodeID
    let identity: NodeIdentity
    let root: String
    let etcd: SimulatedEtcd
    /// Shared by all hosts.
    let backups: SimulatedBackupEngine
    /// Whether its VMs get interfaces.
    let hasNetworks: Bool
    let machine = SimulatedHost()
    let networks = SimulatedNetworks()
    let instance = InstanceID(random: 1)
    let isSlow = Atomic(false)
    /// Whether its next daemon serves Docker's API.
    let servesDocker = Atomic(false)
    private let state = Mutex(State())

    init(
        _ name: String, address: IPAddress, ca: CertificateAuthority, in directory: String, etcd: SimulatedEtcd,
        backups: SimulatedBackupEngine, hasNetworks: Bool
    ) throws {
        self.hasNetworks = hasNetworks
        self.backups = backups
        (self.name, root, self.etcd) = (name, "\(directory)/\(name)", etcd)
        id = IdentifierSource(time: { etcd.now }).next()
        let key = PEM.newKey()
        let certificate = try ca.issue(
            publicKey: PEM.publicKey(of: key), dnsName: NodeIdentity.dnsName(of: id), now: Date(), lifetime: 86400)
        identity = NodeIdentity(
            cluster: "test", address: NodeAddress(ip: address, port: 17443), ca: try ca.keyPair().certificate, key: key,
            certificate: { certificate }, isVoter: false, store: nil)
    }

    var paths: DaemonPaths {
        DaemonPaths(
            socket: "\(root)/covey.sock", state: "\(root)/state", images: "\(root)/images", kernels: "\(root)/kernels",
            volumes: "\(root)/volumes", machines: "\(root)/vms", run: "\(root)/run", guardProgram: "", guestProgram: "")
    }

    var dockerSocket: String { "\(root)/docker.sock" }

    /// `COVEY_HISTORY_LOG=1` shows the daemons' logs.
    var logger: Logger {
        guard getenv("COVEY_HISTORY_LOG") != nil else { return Logger(label: name) { _ in SwiftLogNoOpLogHandler() } }
        return Logger(label: name) { StreamLogHandler.standardOutput(label: $0) }
    }

    var record: Node {
        var node = Node.simulated(name, id: id, cpus: 16)
        node.status.drivers[0].live = [.disk, .diskLimit, .volumes]
        (node.status.drivers[0].forks, node.status.hasNetworks) = (true, true)
        (node.status.bootID, node.status.address) = (machine.bootID, identity.address)
        return node
    }

    /// Why the daemon has exited by itself.
    var failure: String? { state.withLock { $0.failure } }

    var isMember: Bool { state.withLock { $0.isMember } }

    /// The VMMs that have not ended.
    var vmms: [SimulatedHost.Process] { machine.processes.values.filter { $0.exit == nil && $0.share == nil } }

    func change(isOn: Bool? = nil, isCut: Bool? = nil, isMember: Bool? = nil) {
        state.withLock { state in
            (state.isOn, state.isCut) = (isOn ?? state.isOn, isCut ?? state.isCut)
            state.isMember = isMember ?? state.isMember
            // A host that becomes standalone ends its etcd member, but only the cluster can remove that.
            etcd.votes.withLock { [state] in $0[name]? = state.isMember && state.isOn && !state.isCut }
        }
    }

    func start() {
        change(isOn: true)
        state.withLock { $0.daemon = Task { await supervise() } }
    }

    /// Ends the daemon. A killed one cannot reach the store while it unwinds.
    func stop(killing: Bool) async {
        let (daemon, link) = state.withLock { ($0.daemon, $0.link) }
        if killing { link?.kill() }
        daemon?.cancel()
        await daemon?.value
        link?.kill()
    }

    func doom(afterCalls count: Int) { state.withLock { $0.callsLeft = count } }

    /// Returns whether its power was cut.
    func endDoom() -> Bool {
        state.withLock { state in
            state.callsLeft = nil
            return !state.isOn
        }
    }

    func powerOff() async throws {
        cutPower()
        await stop(killing: true)
        machine.reboot(as: "\(UUID())")
        state.withLock { $0.fence = FenceDeadline() }
        try removeTree(paths.run)
    }

    @Sendable func fence(_ change: FenceChange) throws {
        let running = Set(vmms.map(\.plan.processName))
        let isAccepted = state.withLock { $0.fence.apply(change, isRunning: running.contains) }
        enforceFence()
        if !isAccepted { throw CoveyError(.unavailable, "the VMs of the node's last epoch are being killed") }
    }

    func enforceFence() {
        let fence = state.withLock { $0.fence }
        for name in fence.covered where fence.forbids(name, at: etcd.clock.now.offset) { machine.terminate(name) }
    }

    private func cutPower() {
        let (daemon, link) = state.withLock { state in
            state.callsLeft = nil
            return (state.daemon, state.link)
        }
        link?.kill()
        daemon?.cancel()
        change(isOn: false)
        for name in machine.processes.keys { machine.terminate(name) }
    }

    private func supervise() async {
        while !Task.isCancelled {
            do { try await runDaemon() } catch {
                if Task.isCancelled { return }
                // It may exit if the store or the disk fails during its start.
                let error = CoveyError.wrapping(error)
                if ![.unavailable, .exhausted].contains(error.code) { state.withLock { $0.failure = "\(error)" } }
                try? await etcd.clock.sleep(for: .seconds(2))
            }
        }
    }

    private func runDaemon() async throws {
        for path in [paths.state, paths.images, paths.kernels, paths.volumes, paths.machines, paths.run] {
            try makeFolder(path)
        }
        // A node that was removed starts as an empty standalone host.
        let isMember = state.withLock { $0.isMember }
        let link = StoreLink(
            to: isMember ? etcd.store : MemoryStore(), clock: etcd.clock,
            isReachable: { [self] in !isMember || etcd.hasQuorum && state.withLock { !$0.isCut } },
            hasSpace: { [etcd] key in etcd.fullFor.withLock { $0 }.map { !key.text.contains($0) } ?? true },
            onCall: { [self] in
                let left = state.withLock { state in
                    state.callsLeft? -= 1
                    return state.callsLeft
                }
                if left == 0 { cutPower() }
            })
        state.withLock { $0.link = link }
        defer { link.kill() }
        try Task.checkCancellation()
        let repositories = try await etcd.open(link)
        if isMember, try await ifFound({ try await repositories.nodes.get(id) }) == nil {
            return change(isMember: false)
        }
        try await SimulatedDaemon(node: self, repositories: repositories, isMember: isMember).run()
    }
}
