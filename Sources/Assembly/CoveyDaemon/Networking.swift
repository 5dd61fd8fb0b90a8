internal import CoveyCluster
internal import CoveyDNS
internal import CoveyHostNetwork
internal import CoveyModel
internal import CoveyNetwork
internal import CoveyNode
internal import CoveyProxy
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// What a daemon has of networks: the host's side, and names.
struct Networking: Sendable {
    let host: any NetworkHost
    let names: any NameService
    private(set) var connections: [any ConnectionSource] = []

    /// Puts together what the settings say; the host is not touched.
    init(_ settings: DaemonSettings, _ instance: InstanceID, reactor: Reactor, logger: Logger) {
        guard settings.hasNetworks else {
            host = NoNetworks("network.mode is off")
            names = NoNames()
            return
        }
        let network = HostNetwork(
            instance: instance, folder: settings.paths.state, runFolder: settings.paths.run,
            sparePool: settings.spareTaps)
        let policies = EgressPolicies()
        let opener = EgressOpener(host: network, policies: policies) { error in
            logger.error("cannot allow egress to a DNS name's addresses", metadata: ["error": "\(error)"])
        }
        let upstreams: UpstreamSource =
            settings.resolvers.isEmpty
            ? .file("/etc/resolv.conf") : .fixed(settings.resolvers.map { SocketEndpoint($0, port: 53) })
        host = DaemonNetwork(base: network, opener: opener, ranges: settings.networkPool)
        var dns = NamesSettings(
            host: settings.namesEndpoint.map { SocketEndpoint($0.address, port: $0.port) }, upstreams: upstreams,
            link: { HostNetwork.bridge(of: $0.id, instance: instance) })
        dns.forwardProxy = settings.node.proxy.flatMap(ForwardProxy.init(url:))?.host
        let server = NamesServer(
            dns, reactor: reactor,
            listener: AnswerRecorder(host: network, opener: opener, logger: logger), policies: policies)
        names = server
        connections = [network, server]
    }
}

/// Tells the host which name an address was given for, before the address is opened.
private struct AnswerRecorder: AnswerListener {
    let host: HostNetwork
    let opener: EgressOpener
    let logger: Logger

    func answers(_ name: String, to key: InterfaceKey, addresses: [IPAddress], timeToLive: Duration) async {
        do { try await host.note(name, addresses, for: key) } catch {
            logger.error("cannot record a DNS answer", metadata: ["error": "\(error)"])
        }
        await opener.answers(name, to: key, addresses: addresses, timeToLive: timeToLive)
    }
}

/// The host as a daemon has it: openings by name may have gone with each change, so that what a name names is opened
/// anew when it is asked; facts are looked at once in a while, though every creation of a machine asks.
private struct DaemonNetwork: NetworkHost, TrafficWatch {
    private static let lifetime = Duration.seconds(10)

    let base: HostNetwork
    let opener: EgressOpener
    private let remembered: Remembered<NetworkHostFacts>

    init(base: HostNetwork, opener: EgressOpener, ranges: [AddressBlock]) {
        self.base = base
        self.opener = opener
        remembered = Remembered<NetworkHostFacts> {
            var facts: NetworkHostFacts = await base.facts()
            facts.pool.ranges = ranges
            return facts
        } isFresh: {
            $1 < DaemonNetwork.lifetime
        }
    }

    func apply(_ state: NetworkState) async throws -> [NetworkProblem] {
        defer { opener.forget() }
        return try await base.apply(state)
    }

    func facts() async -> NetworkHostFacts { await remembered.value() }
    func tap(_ key: InterfaceKey) async -> String? { await base.tap(key) }
    func open(_ openings: [EgressOpening]) async throws { try await base.open(openings) }
    func figures() async throws -> [InterfaceKey: InterfaceFigures] { try await base.figures() }
    func holders(_ ports: [PublishedPort]) async throws -> [PortHolder] { try await base.holders(ports) }
    func uninstall() async throws { try await base.uninstall() }
    var wakeRequests: AsyncStream<WakeRequest> { base.wakeRequests }
    func fingerprint() async -> Int? { await base.fingerprint() }
    func takeSenders() async throws -> [MachineID: Set<TrafficSender>] { try await base.takeSenders() }
}

extension ResolvedRoute {
    /// The host's own route to a listener.
    static func host(_ listener: SocketEndpoint, _ instance: InstanceID, _ pool: BlockingPool) async throws
        -> ResolvedRoute
    {
        let version = try await pool.run { try HostServices.version() }
        return ResolvedRoute(to: listener, instance: instance, version: version.flatMap { Self.version(in: $0) }) {
            try await pool.run { try HostServices.reload("systemd-resolved") }
        }
    }
}

extension Daemon {
    /// Makes the network of machines that name none, where the host can carry networks.
    ///
    /// Without a usable block the daemon starts anyway, and each VM that needs the network tries again.
    func makeDefaultNetwork(_ host: any NetworkHost, _ repositories: Repositories) async throws {
        let facts = await host.facts()
        guard facts.available else { return }
        do {
            _ = try await repositories.networks.ensureDefault(
                avoiding: facts.routed, from: facts.pool, withIPv6: facts.hasIPv6)
        } catch let error as CoveyError where error.code == .exhausted || error.code == .invalid {
            logger.warning("cannot create the default network", metadata: ["error": "\(error)"])
        }
    }

    /// Has the host's resolver ask us for machines' names, where it can be told. Returns what is to be said of it.
    func routeNames(_ instance: InstanceID, _ pool: BlockingPool, _ now: Timestamp) async throws -> Condition? {
        guard settings.hasNetworks, let listener = settings.namesEndpoint else { return nil }
        let route = try await ResolvedRoute.host(
            SocketEndpoint(listener.address, port: listener.port), instance, pool)
        do {
            try await route.install()
            return Condition(
                type: .hostNames, state: .yes, reason: "Routed", message: "this host resolves VM names as NAME.vm",
                since: now)
        } catch {
            let problem = CoveyError.wrapping(error)
            return Condition(
                type: .hostNames, state: .no, reason: "NotRouted",
                message: "this host cannot resolve VM names: \(problem); \(problem.remedy ?? route.otherwise)",
                since: now)
        }
    }
}

/// What a root has changed of its host.
package struct HostChanges: Sendable {
    private let state: String
    private let run: String
    private let layout: NodeLayout

    /// The changes of a root, by its folders.
    package init(state: String, machines: String, run: String) {
        self.state = state
        self.run = run
        layout = NodeLayout(machines: machines, run: run)
    }

    /// Takes links, rules and files away, and puts settings back. What is stored stays.
    ///
    /// Returns what was done, for people. Errors: ``ErrorCode/conflict`` while a daemon or a machine of it runs.
    package func takeBack() async throws -> [String] {
        let pool = BlockingPool()
        guard try await pool.run({ fileExists("\(state)/identity.json") }) else {
            return ["no state found in \(state): nothing to uninstall"]
        }
        let lock = try await RootLock(state)
        let instance = try await pool.run {
            try Identity.load(state, ids: IdentifierSource(time: Daemon.now)).instance
        }
        try await pool.run { try refuseRunning() }
        // First of all what may be refused.
        let left = try await OwnMember.end(state, run: run, instance)
        try await HostNetwork(instance: instance, folder: state, runFolder: run, sparePool: 0).uninstall()
        try await ProxyProcess.stop(in: run)
        // Whatever the settings say now, a file of ours may be there.
        let anywhere = SocketEndpoint(.v4(IPv4Address(bits: 0x7F00_0001)), port: 53)
        try await ResolvedRoute.host(anywhere, instance, pool).remove()
        try await pool.run { try MemoryFileSystem(path: layout.memory).unmountIfUnused() }
        withExtendedLifetime(lock) {}
        return left + [
            "removed the network links, rules and settings of instance \(instance)",
            "stored data was kept; remove the root directory if you no longer need it",
        ]
    }

    /// Machines outlive daemons: one that runs still needs its network.
    private func refuseRunning() throws {
        for name in fileExists(layout.machines) ? try listFolder(layout.machines) : [] {
            guard let id = MachineID(name), let process = layout.process(of: id),
                let facts = ProcessFacts(pid: process.pid), facts.startTime == process.startTime, !facts.isZombie
            else { continue }
            throw CoveyError(
                .conflict, "a VM is running: process \(process.pid)",
                remedy: "start the daemon and stop its VMs: covey vm stop $(covey vm ls -q)")
        }
    }
}
