internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Reconciles the host's bridges, taps, firewall and DNS with this node's VMs. Nothing else calls
/// ``NetworkHost/apply(_:)``.
///
/// A VM is attached from before its VMM starts until its run is cleaned up.
actor NetworkController {
    private let node: NodeContext
    let records: Networks
    private let conditions: NetworkConditions
    private let tenants: Tenants
    let machines: NodeMachines
    private let host: any NetworkHost
    let names: any NameService
    private let clusterPortWatch: ClusterPortWatch
    private let egress: ProxyController?
    let connections: ConnectionLogs

    /// Networks that were seen.
    private(set) var networks: [NetworkID: Network] = [:]
    /// What restricted tenants may reach.
    private var policies = Tenants.Policies()
    private var local = LocalInterfaces()
    /// When a VM last left each network. The bridge stays for a while, because the next VM would wait for a new one.
    private var lastUse: [NetworkID: Duration] = [:]
    private var dns = DNSRecords()
    /// The other nodes; nil outside a cluster.
    private var remote: RemoteNetworks?
    private var drain = ClusterPortDrain()
    private var clusterPorts: ClusterPorts? { drain.ports }
    private var backends = BackendSelection()
    /// Whether it is known which machines have a run: before that nothing may be taken away.
    private var isSettled = false { didSet { generationsChanged.notify() } }
    /// What the host could not carry.
    private var problems: [NetworkProblem] = []
    private var diversion = Diversion()

    /// What the host carries, as far as is known; nil where it has to be looked at again.
    private var held: NetworkState?
    /// What is being applied.
    private var round: Task<Void, any Error>?
    private var changes: UInt64 = 0
    private var applied: UInt64 = 0
    /// The latest generation seen of each VM and network, by id.
    private var generations: [String: Int64] = [:] { didSet { generationsChanged.notify() } }
    private let generationsChanged = Signal()

    /// How long the host may take for one state.
    private static let limit = Duration.seconds(30)
    /// How often the host is looked at though nothing has changed: somebody may have taken a link away.
    private static let interval = Duration.seconds(20)

    init(
        _ node: NodeContext, repositories: Repositories, machines: NodeMachines, host: any NetworkHost,
        names: any NameService, egress: ProxyController?, connections: ConnectionLogs, probe: ClusterPortWatch.Probe?
    ) {
        self.egress = egress
        self.connections = connections
        self.node = node
        records = repositories.networks
        tenants = repositories.tenants
        conditions = NetworkConditions(node, nodes: repositories.nodes, machines: machines, host: host, names: names)
        self.machines = machines
        self.host = host
        self.names = names
        clusterPortWatch = ClusterPortWatch(node: node, repositories: repositories, probe: probe)
    }

    // MARK: What workers ask for

    /// Makes the host carry a machine's interfaces. Returns their taps, in the machine's order.
    ///
    /// `isApart` says that its guest has still to be told who it is; until ``join(_:)`` it reaches nobody.
    ///
    /// Errors: ``ErrorCode/notFound`` for a network that is gone, ``ErrorCode/conflict`` for a port that somebody has,
    /// and what the host says.
    func attach(_ machine: VirtualMachine, for user: UInt32, isApart: Bool, isMultiQueue: Bool = false) async throws
        -> [InterfacePlan]
    {
        let id = machine.metadata.id
        guard !machine.spec.networks.isEmpty else { return [] }
        for attachment in machine.spec.networks {
            guard let network = attachment.networkID else {
                throw CoveyError(.internalError, "network \(attachment.network) was not resolved")
            }
            if networks[network] == nil { networks[network] = try await records.get(network) }
        }
        // The watch may not have reported a tenant that is new.
        policies.update(with: try await tenants.policies(of: machine.metadata.tenant))
        let interfaces = machine.interfaces(owner: user)
        // A new network may have the subnet of one whose deletion the watch has yet to report.
        if !Set(interfaces.map(\.network)).isSubset(of: held?.networks.map(\.id) ?? []) { lastUse = [:] }
        local.carried[id] = interfaces
        updateDNS(of: id)
        if isApart { local.apart.insert(id) } else { local.apart.remove(id) }
        local.multiQueue[id] = isMultiQueue
        changes += 1
        do {
            try await settle()
            if let problem = diversion.problem, diversion.ports[id] != nil { throw problem }
            let mine = Set(interfaces.map(\.key))
            if let problem = problems.first(where: { $0.key.map(mine.contains) ?? false }) { throw problem.error }
            let ids = Set(interfaces.map(\.network))
            if let problem = problems.first(where: { $0.key == nil && ids.contains($0.network) }) {
                throw problem.error
            }
            var result: [InterfacePlan] = []
            for interface in interfaces {
                guard let tap = await host.tap(interface.key), let network = networks[interface.network] else {
                    throw CoveyError(
                        .unavailable,
                        "the host has no tap for interface \(interface.key.index) of vm \(interface.name)",
                        retryable: true)
                }
                result.append(InterfacePlan(tap: tap, mac: interface.mac, mtu: network.spec.mtu))
            }
            return result
        } catch {
            await release(id)
            throw error
        }
    }

    /// Lets a machine onto its networks whose guest has confirmed who it is, or boots; idempotent. A host that refuses is
    /// asked again by the next look.
    func join(_ id: MachineID) async {
        guard local.apart.remove(id) != nil else { return }
        changes += 1
        await settleOrSay()
    }

    /// Takes a machine's interfaces from the host; idempotent. A host that refuses keeps no machine from being removed:
    /// it is said on the node, and the next look takes away what is left.
    func release(_ id: MachineID) async {
        // The firewall knows only addresses.
        if local.carried[id]?.contains(where: { $0.egress ?? networks[$0.network]?.spec.egress != .open }) == true {
            await connections.collect()
        }
        for interface in local.release(id) { lastUse[interface.network] = problems.isEmpty ? node.clock.uptime() : nil }
        updateDNS(of: id)
        guard state != held else { return }
        changes += 1
        await settleOrSay()
    }

    /// Keeps a VM's ports, names and addresses alive while it sleeps, or ends that; idempotent.
    func setSleeping(_ isSleeping: Bool, _ id: MachineID) async {
        guard local.setSleeping(isSleeping, id) else { return }
        updateDNS(of: id)
        changes += 1
        await settleOrSay()
    }

    /// What went through a machine's interfaces since they were made; nil where it has none.
    func figures(of id: MachineID) async throws -> InterfaceFigures? {
        guard let interfaces = local.carried[id] else { return nil }
        let all = try await host.figures()
        return InterfaceFigures.sum(interfaces.compactMap { all[$0.key] })
    }

    /// The same for all VMs, with one request to the host.
    func figures() async throws -> [MachineID: InterfaceFigures] {
        let all = local.carried.isEmpty ? [:] : try await host.figures()
        return local.carried.mapValues { InterfaceFigures.sum($0.compactMap { all[$0.key] }) }
    }

    /// Waits until the firewall, ports and DNS reflect a generation of a VM or network. One that this node does not have
    /// needs no wait. Errors: ``ErrorCode/deadline``, and the host's.
    func waitUntilApplied(_ id: String, generation: Int64) async throws {
        _ = try await generationsChanged.wait(Self.limit, "applying the network change", clock: WorkClock()) {
            await self.hasSeen(id, generation) ? true : nil
        }
        try await settle()
    }

    /// Applies a change of something other than a VM or a network.
    func reconcile() async throws {
        changes += 1
        try await settle()
    }

    private func hasSeen(_ id: String, _ generation: Int64) -> Bool {
        isSettled && generations[id] ?? generation >= generation
    }

    // MARK: What the store says

    /// The node's machines as they were listed: from here on it is known what has to stay.
    func listed(_ machines: [VirtualMachine]) async throws {
        // Otherwise the first round would close them.
        try await clusterPortWatch.load()
        _ = await backendsChanged()
        // The watch of networks may be later, and a network that the first round lacks loses its connections.
        let used = machines.flatMap { $0.spec.networks.compactMap(\.networkID) }
        for id in Set(used).union(clusterPorts?.networks ?? []).sorted() where networks[id] == nil {
            networks[id] = try await ifFound { @Sendable [records] in try await records.get(id) }
        }
        policies.update(with: try await tenants.policies())
        for machine in machines {
            await note(machine)
            if machine.status.hasRun, local.carried[machine.metadata.id] == nil {
                local.carried[machine.metadata.id] = local.named[machine.metadata.id]
                // Its VMM keeps the tap until the worker has stopped it. After the first listing, that may be over.
                if machine.spec.deleting, !machine.spec.networks.isEmpty, !isSettled {
                    local.carried[machine.metadata.id] = try? await interfaces(of: machine)
                }
                if machine.mayHaveForeignIdentity { local.apart.insert(machine.metadata.id) }
            }
            if machine.isDormant || machine.spec.wanted == .stopped {
                local.setSleeping(machine.isDormant, machine.metadata.id)
            }
            updateDNS(of: machine.metadata.id)
        }
        for machine in machines { generations["\(machine.metadata.id)"] = machine.metadata.generation }
        isSettled = true
        changes += 1
        await settleOrSay()
    }

    /// A machine has changed, or is new.
    func changed(_ machine: VirtualMachine) async {
        let id = machine.metadata.id
        let before = (local.named[id], local.carried[id])
        await note(machine)
        // Other interfaces wait for the worker, which has the VMM close their taps first.
        if let interfaces = local.named[id], local.carried[id]?.map(\.mac) == interfaces.map(\.mac) {
            local.carried[id] = interfaces
        }
        // The worker of a VM that wakes ends this when its guest runs.
        let sleepChanged = machine.spec.wanted == .stopped && local.setSleeping(machine.spec.isAsleep, id)
        updateDNS(of: id)
        generations["\(id)"] = machine.metadata.generation
        guard sleepChanged || before.0 != local.named[id] || before.1 != local.carried[id] else { return }
        changes += 1
        await settleOrSay()
    }

    /// The other nodes or their VMs have changed.
    func changed(_ remote: RemoteNetworks) async {
        guard remote != self.remote else { return }
        self.remote = remote
        changes += 1
        await settleOrSay()
    }

    /// Returns whether the firewall and DNS reflect the backends of the cluster ports and services.
    private func backendsChanged() async -> Bool {
        guard !(host is NoNetworks) else { return true }
        let selection = clusterPortWatch.selection
        if selection != backends {
            backends = selection
            drain.update(selection.ports)
            changes += 1
        }
        let wanted = changes
        await settleOrSay()
        return isSettled && applied >= wanted
    }

    /// A machine is gone.
    func removed(_ id: MachineID) async {
        generations["\(id)"] = nil
        local.setSleeping(false, id)
        guard local.named.removeValue(forKey: id) != nil else { return }
        updateDNS(of: id)
        changes += 1
        await settleOrSay()
    }

    private func updateDNS(of id: MachineID) { dns.set(local.records(of: id), of: id) }

    private func note(_ machine: VirtualMachine) async {
        let id = machine.metadata.id
        guard !machine.spec.networks.isEmpty, !machine.spec.deleting else {
            local.named[id] = nil
            return
        }
        do {
            local.named[id] = try await interfaces(of: machine)
        } catch {
            node.logger.error("cannot determine a VM's interfaces", metadata: ["vm": "\(id)", "error": "\(error)"])
        }
    }

    /// Follows networks, serves names, and looks at the host now and then, until it is cancelled.
    func run() async throws {
        try await withThrowingTaskGroup { group in
            group.addTask { try await self.names.run() }
            group.addTask { try await self.followNetworks() }
            group.addTask { try await self.followTenants() }
            group.addTask { try await self.clusterPortWatch.run { await self.backendsChanged() } }
            group.addTask { try await self.lookRegularly() }
            if let egress { group.addTask { try await self.keepRunning(egress.proxy) } }
            try await group.waitForAll()
        }
    }

    private func followNetworks() async throws {
        try await ControllerLoop<Network>(node).run(records.watch(), id: { $0.metadata.id }) { change in
            await self.cache(change)
        } reconcile: { _ in
            await self.settleOrSay()
            return nil
        }
    }

    private func keepRunning(_ proxy: any EgressProxy) async throws {
        while true {
            do {
                try await proxy.waitForFailure()
                node.logger.error("the egress proxy has exited, and is started again")
                changes += 1
                await settleOrSay()
            } catch { try Task.checkCancellation() }
            try await node.clock.sleep(.seconds(1))
        }
    }

    private func followTenants() async throws {
        let clock = StoreClock()
        while true {
            do {
                let listed = try await tenants.policies()
                policies.update(with: listed)
                changes += 1
                await settleOrSay()
                try await tenants.waitForChange(after: listed, until: clock.elapsed() + .seconds(300), clock: clock)
            } catch {
                try Task.checkCancellation()
                try await node.clock.sleep(.seconds(1))
            }
        }
    }

    /// A listing replaces the cache at once: applying part of it would remove bridges that are in use.
    private func cache(_ change: Change<Network>) {
        switch change {
        case .listed(let listing):
            networks = Dictionary(uniqueKeysWithValues: listing.items.map { ($0.metadata.id, $0) })
            for network in listing.items { generations["\(network.metadata.id)"] = network.metadata.generation }
        case .updated(let network):
            networks[network.metadata.id] = network
            generations["\(network.metadata.id)"] = network.metadata.generation
        case .removed(let id):
            networks[id] = nil
            generations["\(id)"] = nil
        case .setAside: return
        }
        changes += 1
    }

    private func lookRegularly() async throws {
        await sayOnNode()
        var skips = RepairSkips()
        while true {
            do { try await node.clock.sleep(Self.interval) } catch {
                await removeIdleBridges()
                await Task { [connections] in await connections.collect() }.value
                throw error
            }
            let isAsleep =
                local.carried.isEmpty && lastUse.isEmpty && problems.isEmpty && held?.sleepers.isEmpty == false
            if isAsleep, skips.allows(await host.fingerprint()) { continue }
            lastUse = lastUse.filter { node.clock.uptime() - $0.value < Self.interval / 2 }
            // Also without VMs: the firewall keeps an idle host from routing.
            held = nil
            changes += 1
            await settleOrSay()
            skips = RepairSkips(fingerprint: isAsleep ? await host.fingerprint() : nil)
            await sayOnNode()
            // The next round reads them again.
            if let figures = try? await figures() { await conditions.reportDenied(figures) }
            await connections.collect()
        }
    }

    /// Runs when the daemon stops. After a failure or a crash, the next daemon removes them.
    private func removeIdleBridges() async {
        let before = state
        lastUse = [:]
        guard isSettled, state != before else { return }
        held = nil
        _ = await Task { [state, host] in
            try await withDeadline(.seconds(5), "removing idle bridges") { try await host.apply(state) }
        }.result
    }

    // MARK: The host

    private var state: NetworkState {
        let interfaces = local.hosted
        let sleepers = local.sleepers
        let used = Set((interfaces + sleepers).map(\.network)).union(clusterPorts?.networks ?? []).union(lastUse.keys)
        var state = NetworkState(
            networks: used.sorted().compactMap { networks[$0] }.map { HostedNetwork($0, policies[$0.metadata.tenant]) },
            interfaces: interfaces)
        state.sleepers = sleepers
        state.overlay = remote?.overlay
        state.overlay?.remotes.removeAll { !used.contains($0.network) }
        state.overlay?.remotes += clusterPorts?.remotes ?? []
        state.clusterPorts = clusterPorts
        PeerPolicies.apply(to: &state, services: backends.replicas) {
            Array(local.named.values.joined()) + (remote?.interfaces ?? [])
        }
        diversion.apply(to: &state)
        return state
    }

    /// Brings the host to what is wanted now. Calls that come meanwhile share the next round.
    private func settle() async throws {
        guard isSettled else { return }
        let mine = changes
        while applied < mine {
            if let round {
                // Whoever began it has its error.
                _ = await round.result
                continue
            }
            let own = Task { try await self.bring() }
            round = own
            try await own.value
        }
    }

    private func bring() async throws {
        // In here, before it has a result: whoever waits for that looks at `round` again without a pause.
        defer { round = nil }
        // On a single host, connections need no path between nodes.
        drain.keep(remote.map { $0.interfaces + local.named.values.joined() } ?? [])
        let at = changes
        var state = state
        if let egress {
            diversion = try await egress.reconcile(state, after: diversion)
            diversion.apply(to: &state)
        }
        if held == nil || !problems.isEmpty { dns.reset() }
        if state != held {
            held = nil
            let found = try await withWorkDeadline(NetworkController.limit, "configuring host networking") {
                [host, state] in
                try await host.apply(state)
            }
            held = state
            if found != problems { await say(found) }
        }
        switch dns.takeUpdate(networks: state.networks, remote: remote?.interfaces ?? [], services: backends.services) {
        case .all(let all): await names.update(all)
        case .changes(let old, let new): names.replace(old, with: new)
        }
        applied = at
    }

    private func settleOrSay() async {
        do {
            try await settle()
        } catch is CancellationError {
            return
        } catch {
            node.logger.error("cannot configure host networking", metadata: ["error": "\(error)"])
            await sayOnNode(failure: "\(error)")
        }
    }

    private func say(_ found: [NetworkProblem]) async {
        problems = found
        for problem in found { node.logger.error("network problem", metadata: ["error": "\(problem.error)"]) }
        await sayOnNode()
        let hurt = Dictionary(found.compactMap { problem in problem.key.map { ($0.machine, problem.error) } }) { $1 }
        for id in local.carried.keys.sorted() {
            await conditions.update(id, .networkReady, hurt[id].map { ("NotCarried", "\($0)") })
        }
    }

    private func sayOnNode(failure: String? = nil) async {
        await conditions.reportOnNode(
            [failure, diversion.problem.map { "\($0)" }].compactMap(\.self) + problems.map { "\($0.error)" })
    }

    private func interfaces(of machine: VirtualMachine) async throws -> [HostedInterface] {
        // A machine keeps its slot for life: one look is enough.
        let known = local.named[machine.metadata.id]?.first?.owner
        let owner: UInt32
        if let known {
            owner = known
        } else {
            owner = node.instance.user(slot: try await machines.writer(machine.metadata.id).uidSlot())
        }
        return machine.interfaces(owner: owner)
    }
}
