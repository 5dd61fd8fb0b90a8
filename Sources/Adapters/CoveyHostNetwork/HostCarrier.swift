internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// The blocking half of ``HostNetwork``: every call works in the network namespace of its thread.
final class HostCarrier: Sendable {
    /// What was carried.
    struct Carried: Sendable {
        /// What could not be.
        var problems: [NetworkProblem]
        /// The taps of the interfaces that were.
        var taps: [InterfaceKey: String]
    }

    private struct State: ~Copyable {
        var wanted: NetworkState?
        var settings: HostSettings?
        var holds = PortHolds()
        var owners: [PortHolds.Place: String] = [:]
        var shapes: [String: TrafficShape] = [:]
        var sources: [InterfaceKey: [IPAddress]] = [:]
        // Taps that a VMM was seen on, and the interfaces whose tap vanished under its VMM.
        var attended: Set<InterfaceKey> = []
        var lost: Set<InterfaceKey> = []

        var clusterPlaces: Set<PortHolds.Place> {
            Set((wanted?.clusterPorts?.backends ?? []).filter { !$0.isDraining }.map { .init($0.port) })
        }
    }

    let names: HostNames
    let firewall: Firewall
    let hostFirewall: HostFirewall
    let flows: FlowSweep
    let refusals: Refusals
    let standIns: StandIns
    private let folder: String
    private let spare: Int
    private let beforeStep: BeforeStep
    // Held while the host is changed, by threads that may block.
    private let state = Mutex(State())
    private let noted = Mutex<[String]>([])
    private let hostFirewallProblems = Mutex<[String]>([])
    private let clusterPortProblems = Mutex<[String]>([])
    // What the other calls need of it, without waiting for a change.
    private let sources = Mutex<[InterfaceKey: [IPAddress]]>([:])

    /// The carrier of an instance; nothing is touched.
    init(
        _ names: HostNames, folder: String, runFolder: String? = nil, spare: Int, beforeStep: @escaping BeforeStep = {}
    ) {
        self.beforeStep = beforeStep
        self.names = names
        self.folder = folder
        self.spare = spare
        firewall = Firewall(names, beforeStep: beforeStep)
        hostFirewall = HostFirewall(instance: names.instance, directory: folder)
        refusals = Refusals(names)
        standIns = StandIns(names)
        flows = FlowSweep(folder: runFolder ?? folder)
    }

    /// Makes the host carry a state.
    func apply(_ wanted: NetworkState) throws -> Carried {
        try state.withLock { state in
            if wanted != NetworkState(), HostProgram.nft.path == nil {
                throw CoveyError(
                    .unsupported, "networking is unavailable on this host: nft is not installed",
                    remedy: "run: apt-get install \(HostProgram.nft.package)")
            }
            var links = try HostLinks(names, beforeStep: beforeStep)
            let hasIPv6 = HostSetting.hasIPv6
            let present = try links.links()
            try links.removeTunnels(present, besides: wanted)
            let addresses = try links.addresses()
            let plan = LinkPlan(wanted, links: present, addresses: addresses, names: names, hasIPv6: hasIPv6)
            var pass = Pass(problems: plan.problems)
            pass.hostBridges = present.filter { $0.kind == "bridge" && !isOurs($0.name) }.map(\.name)
            for link in plan.removals where link.isTap { try links.remove(link) }
            for bridge in plan.bridges {
                do {
                    pass.bridges[bridge.network.id] = try links.ensure(bridge, hasIPv6: hasIPv6)
                } catch {
                    pass.failed(bridge.network, error)
                }
            }
            var free = plan.free
            for tap in plan.taps where pass.bridges[tap.interface.network] != nil {
                do { pass.taps.append((tap, try links.ensure(tap, free: &free))) } catch {
                    pass.failed(tap.interface, error)
                }
            }
            if wanted.overlay != nil, !pass.bridges.isEmpty {
                let backends = (wanted.clusterPorts?.backends ?? []).filter { hasIPv6 || !$0.address.isVersion6 }
                try links.ensureNeighbours(backends, on: pass.bridges)
            }
            // The same state is applied again only to undo what other programs have changed.
            pass.repairs = wanted == state.wanted
            // Before their ports are opened, so that the first connection finds them.
            try standIn(for: wanted, &pass, present, &links)
            let rules = try protect(wanted, &pass, &state, hasLeft: plan.hasLeft, hasIPv6: hasIPv6)
            try sweep(
                FlowPlan(rules, networks: wanted.networks, sleepers: wanted.sleepers), present, addresses,
                repairs: pass.repairs)
            for network in wanted.networks {
                guard let overlay = wanted.overlay, let bridge = pass.bridges[network.id] else { continue }
                do { try links.ensureTunnel(network, on: bridge, overlay) } catch { pass.failed(network, error) }
            }
            var taps: [InterfaceKey: String] = [:]
            for (tap, name) in pass.taps {
                guard let bridge = pass.bridges[tap.interface.network] else { continue }
                do {
                    try links.attach(name, tap, to: bridge)
                    try shape(tap, name, &links, &state)
                    taps[tap.interface.key] = name
                } catch {
                    pass.failed(tap.interface, error)
                }
            }
            for link in plan.removals where !link.isTap { try links.remove(link) }
            attend(plan, &pass, &state)
            reconcileHostFirewall()
            return Carried(problems: pass.problems, taps: taps)
        }
    }

    private func standIn(for wanted: NetworkState, _ pass: inout Pass, _ present: [HostLink], _ links: inout HostLinks)
        throws
    {
        try standIns.keep(Set(pass.bridges.keys), &links)
        let taps = Dictionary(pass.taps.map { ($0.tap.interface.key, $0.name) }) { first, _ in first }
        for network in wanted.networks {
            guard let bridge = pass.bridges[network.id] else { continue }
            do { try standIns.reconcile(network, on: bridge, in: wanted, present: present, taps: taps, &links) } catch {
                for sleeper in wanted.sleepers where sleeper.network == network.id && taps[sleeper.key] == nil {
                    pass.failed(sleeper, error)
                }
            }
        }
    }

    /// A failure here is reported on the node and does not keep VMs from starting.
    private func reconcileHostFirewall() {
        var problems: [String] = []
        do { try hostFirewall.reconcile() } catch { problems = ["\(CoveyError.wrapping(error))"] }
        hostFirewallProblems.withLock { [problems] in $0 = problems }
    }

    /// What one pass has come to.
    private struct Pass {
        var problems: [NetworkProblem]
        var bridges: [NetworkID: Int32] = [:]
        var taps: [(tap: LinkPlan.Tap, name: String)] = []
        var hostBridges: [String] = []
        var repairs = false

        init(problems: [NetworkProblem]) { self.problems = problems }

        mutating func failed(_ network: HostedNetwork, _ error: any Error) {
            let failure = CoveyError.wrapping(error, "the bridge of network \(network.name)")
            problems.append(NetworkProblem(network: network.id, error: failure))
        }

        mutating func failed(_ interface: HostedInterface, _ error: any Error) {
            let failure = CoveyError.wrapping(error, "the tap of vm \(interface.name)")
            problems.append(NetworkProblem(key: interface.key, network: interface.network, error: failure))
        }
    }

    /// Settings, ports and firewall, before anything new is on a bridge.
    private func protect(
        _ wanted: NetworkState, _ pass: inout Pass, _ state: inout State, hasLeft: Bool, hasIPv6: Bool
    ) throws -> FirewallPlan {
        state.wanted = wanted
        let networks = wanted.networks.filter { pass.bridges[$0.id] != nil }
        var plan = FirewallPlan(networks, names: names, hasIPv6: hasIPv6)
        for (tap, name) in pass.taps { plan.add(tap.interface, tap: name) }
        plan.nodes = wanted.overlay.map { Overlay(local: $0.local, peers: $0.peers) }
        let tapped = Set(pass.taps.map(\.tap.interface.key))
        let sleepers = wanted.sleepers.filter { !tapped.contains($0.key) && pass.bridges[$0.network] != nil }
        plan.isolatedSleepers = Set(sleepers.filter(\.isIsolated).flatMap(\.addresses))
        plan.ports = hold(
            pass.taps.map(\.tap.interface) + sleepers, &pass, &state,
            restricted: Set(wanted.networks.filter { $0.reach != nil }.map(\.id)), hasIPv6: hasIPv6)
        plan.clusterPorts = wanted.clusterPorts
        plan.proxy = wanted.proxy
        plan.heldClusterPorts = holdClusterPorts(&state)
        // A machine that nobody knows is kept from everything.
        let isIdle = networks.isEmpty && !hasLeft
        let version6 = hasIPv6 && networks.contains { $0.spec.block6 != nil }
        var settings = try settings(&state)
        if !isIdle {
            try beforeStep()
            try settings.prepareForwarding(version6: version6, isOurs: isOurs)
            state.settings = settings
        }
        // Forwarding is turned on after these rules exist, and stays on after the last VM.
        plan.unforwarded = settings.unforwarded
        plan.hostBridges = pass.hostBridges
        // An idle node still answers the probes of its peers.
        if !isIdle || plan.nodes != nil || !plan.unforwarded.isEmpty {
            try firewall.apply(plan, repairs: pass.repairs)
        } else if !(try firewall.contents()).tables.isEmpty {
            try firewall.remove()
        }
        if !isIdle {
            try beforeStep()
            try settings.forward(version6: version6)
        }
        let addresses = Dictionary(
            plan.machines.map { ($0.interface.key, plan.addresses($0)) }, uniquingKeysWith: { first, _ in first })
        sources.withLock { $0 = addresses }
        refusals.assign(addresses)
        return plan
    }

    /// Must precede the attachment of taps. The addresses of the bridges among `links` say which flows are ours.
    private func sweep(_ plan: FlowPlan, _ links: [HostLink], _ addresses: [HostAddress], repairs: Bool) throws {
        let bridges = Set(links.filter { names.network($0) != nil }.map(\.index))
        try beforeStep()
        flows.run(
            plan, addresses: addresses, gateways: addresses.filter { bridges.contains($0.link) }, repairs: repairs)
    }

    private func isOurs(_ link: String) -> Bool {
        [names.bridgePrefix, names.tapPrefix, names.tunnelPrefix, names.standInPrefix].contains(where: link.hasPrefix)
    }

    private func settings(_ state: inout State) throws -> HostSettings {
        if let settings = state.settings { return settings }
        try makeFolder(folder)
        var remarks: [String] = []
        let settings = try HostSettings(folder: folder) { remarks.append($0) }
        state.settings = settings
        noted.withLock { $0 += remarks }
        return settings
    }

    /// What was seen that somebody should know of.
    var remarks: [String] {
        noted.withLock { $0 } + hostFirewallProblems.withLock { $0 } + clusterPortProblems.withLock { $0 }
            + flows.problems
    }

    /// - Parameter restricted: The networks whose tenants are not told who else uses the host.
    private func hold(
        _ interfaces: [HostedInterface], _ pass: inout Pass, _ state: inout State, restricted: Set<NetworkID>,
        hasIPv6: Bool
    )
        -> [FirewallPlan.Port]
    {
        var led: [FirewallPlan.Port] = []
        var owners: [PortHolds.Place: String] = [:]
        let places = interfaces.flatMap { $0.ports.map { PortHolds.Place($0) } }
        state.holds.keep(Set(places).union(state.clusterPlaces))
        for interface in interfaces {
            for port in interface.ports {
                let place = PortHolds.Place(port)
                do {
                    let target = try target(of: port, interface, hasIPv6: hasIPv6)
                    if let other = owners[place] { throw taken(place, by: "vm \(other)") }
                    do throws(SystemError) { try state.holds.hold(place) } catch { throw refused(place, error) }
                    owners[place] = interface.name
                    led.append(FirewallPlan.Port(port: port, target: target))
                } catch {
                    var error = CoveyError.wrapping(error)
                    if error.code == .conflict, restricted.contains(interface.network) {
                        error = taken(place, by: "another process or VM")
                    }
                    pass.problems.append(NetworkProblem(key: interface.key, network: interface.network, error: error))
                }
            }
        }
        state.owners = owners
        return led
    }

    /// A port that this host uses otherwise is left alone. That is reported on the node, and keeps no VM from starting.
    private func holdClusterPorts(_ state: inout State) -> Set<PortHolds.Place> {
        var (held, problems): (Set<PortHolds.Place>, [String]) = ([], [])
        for place in state.clusterPlaces.sorted() where state.owners[place] == nil {
            do throws(SystemError) {
                try state.holds.hold(place, isFloating: true)
                held.insert(place)
            } catch { problems.append("a cluster port is not forwarded here: \(refused(place, error).message)") }
        }
        clusterPortProblems.withLock { [problems] in $0 = problems }
        return held
    }

    private func target(of port: PublishedPort, _ interface: HostedInterface, hasIPv6: Bool) throws -> IPAddress {
        guard let bind = port.bind, bind.isVersion6 else { return .v4(interface.address) }
        guard hasIPv6, let six = interface.address6 else {
            throw CoveyError(
                .unsupported, "\(port) cannot be published: vm \(interface.name) has no IPv6 address",
                remedy: "publish it on an IPv4 address, or give the network IPv6")
        }
        if bind == .v6(IPv6Address(high: 0, low: 1)) {
            throw CoveyError(
                .unsupported, "\(port) cannot be published: packets from ::1 cannot leave the loopback interface",
                remedy: "publish it on 127.0.0.1")
        }
        return .v6(six)
    }

    private func taken(_ place: PortHolds.Place, by holder: String) -> CoveyError {
        CoveyError(
            .conflict, "port \(place.port)/\(place.transport.rawValue) on \(place.address) is held by \(holder)",
            remedy: "publish another port, or stop the process or VM that uses it")
    }

    private func refused(_ place: PortHolds.Place, _ error: SystemError) -> CoveyError {
        if error.isErrno(EADDRNOTAVAIL) {
            return CoveyError(
                .invalid, "this host has no address \(place.address)",
                remedy: "publish on an address of the host, or on 0.0.0.0 for all")
        }
        guard error.isErrno(EADDRINUSE) else { return error.coveyError }
        let process = SocketTable.holder(of: place).flatMap { SocketTable.process(of: $0.inode) }
        return taken(place, by: process.map { "\($0.program) (pid \($0.pid))" } ?? "another process")
    }

    /// What the machine receives passes a token bucket on its tap.
    private func shape(
        _ tap: LinkPlan.Tap, _ name: String, _ links: inout HostLinks, _ state: inout State
    ) throws {
        let wanted = TrafficShape(tap.interface.receives)
        let there = tap.existing?.queue == TrafficShape.kind
        if wanted == nil && !there { return }
        if there, let wanted, state.shapes[name] == wanted { return }
        let index = Int32(if_nametoindex(name))
        if let wanted {
            try links.perform(wanted.setting(on: index), name)
        } else {
            try links.perform(TrafficShape.removal(from: index), name)
        }
        state.shapes[name] = wanted
    }

    /// A VMM whose tap vanished has no network until it is started again: that is said until it is.
    private func attend(_ plan: LinkPlan, _ pass: inout Pass, _ state: inout State) {
        let keys = Set(plan.taps.map(\.interface.key))
        state.lost.formIntersection(keys)
        state.attended.formIntersection(keys)
        let names = Set(pass.taps.map(\.name))
        state.shapes = state.shapes.filter { names.contains($0.key) }
        for tap in plan.taps {
            let key = tap.interface.key
            if tap.existing?.hasCarrier == true {
                state.attended.insert(key)
                state.lost.remove(key)
            } else if tap.existing == nil, state.attended.remove(key) != nil {
                state.lost.insert(key)
            }
            guard state.lost.contains(key) else { continue }
            pass.problems.append(
                NetworkProblem(
                    key: key, network: tap.interface.network,
                    error: CoveyError(
                        .failure, "the tap device of running vm \(tap.interface.name) disappeared and was recreated",
                        remedy: "restart it: covey vm restart \(tap.interface.name)")))
        }
    }
}

// MARK: - The rest

extension HostCarrier {
    /// Makes a few of the taps that the pool lacks, or takes away what it has too many. Returns whether it is right.
    func fillPool() throws -> Bool {
        let atOnce = 4
        return try state.withLock { _ in
            var links = try HostLinks(names, beforeStep: beforeStep)
            let all = try links.links()
            // Without networks nothing is kept.
            let isUsed = all.contains { names.network($0) != nil }
            let free = all.filter { $0.alias == names.freeAlias && $0.isTap }
            let wanted = isUsed ? spare : 0
            for link in free.dropFirst(wanted) { try links.remove(link) }
            let missing = wanted - free.count
            for _ in 0..<max(min(missing, atOnce), 0) { try links.makeFree() }
            return missing <= atOnce
        }
    }

    /// Opens addresses.
    func open(_ openings: [EgressOpening]) throws {
        let sources = sources.withLock { $0 }
        try firewall.open(openings, sources: sources)
    }

    /// What went through.
    func figures() throws -> [InterfaceKey: InterfaceFigures] {
        var links = try HostLinks(names, beforeStep: beforeStep)
        let contents = try firewall.contents()
        var figures: [InterfaceKey: InterfaceFigures] = [:]
        for link in try links.links() {
            guard link.isTap, let key = names.interface(link), let number = names.number(link.name) else { continue }
            figures[key] = InterfaceFigures(
                receivedBytes: link.sent.bytes, receivedPackets: link.sent.packets, sentBytes: link.received.bytes,
                sentPackets: link.received.packets,
                deniedPackets: contents.tables[.routed]?.counters["d\(number)"]?.packets ?? 0,
                forgedPackets: contents.tables[.bridged]?.counters["f\(number)"]?.packets ?? 0)
        }
        return figures
    }

    /// See ``NetworkHost/fingerprint()``.
    func fingerprint() throws -> Int {
        var hasher = Hasher()
        var socket = try NetlinkSocket(.netfilter)
        hasher.combine(try socket.dump(FirewallUpdate.generation, "ruleset") { $0.attributes(after: 4).first?.value })
        var links = try HostLinks(names, beforeStep: beforeStep)
        for link in try links.links() where isOurs(link.name) {
            hasher.combine([Int(link.index), Int(link.master ?? 0), link.mtu, link.isUp ? 1 : 0])
        }
        hasher.combine(try links.addresses())
        return hasher.finalize()
    }

    /// Who has ports.
    func holders(_ ports: [PublishedPort]) throws -> [PortHolder] {
        let owners = state.withLock { $0.owners }
        return try ports.compactMap { port in
            let place = PortHolds.Place(port)
            if let owner = owners[place] { return PortHolder(port: port, pid: nil, program: "vm \(owner)") }
            do throws(SystemError) { if try PortHolds.isFree(place) { return nil } } catch {
                throw refused(place, error)
            }
            let process = SocketTable.holder(of: place).flatMap { SocketTable.process(of: $0.inode) }
            return PortHolder(port: port, pid: process?.pid, program: process?.program)
        }
    }

    /// Takes everything away, and puts the settings back.
    func uninstall() throws {
        try state.withLock { state in
            var links = try HostLinks(names, beforeStep: beforeStep)
            try standIns.keep([], &links)
            let all = try links.links().filter {
                names.isOurs($0) || names.isHalfMade(bridge: $0) || names.isTunnel($0)
            }
            for link in all where link.isTap { try links.remove(link) }
            let addresses = try links.addresses()
            for link in all where !link.isTap { try links.remove(link) }
            // Before the firewall goes, which keeps the host from routing while forwarding is on.
            var settings = try settings(&state)
            try settings.restore()
            state.settings = nil
            if HostProgram.nft.path != nil {
                try hostFirewall.revoke()
                try firewall.remove()
            }
            let nothing = FlowPlan(FirewallPlan([], names: names, hasIPv6: false), networks: [])
            try sweep(nothing, all, addresses, repairs: true)
            state.holds.keep([])
            state.owners = [:]
            state.shapes = [:]
            state.attended = []
            state.lost = []
        }
        sources.withLock { $0 = [:] }
    }
}
