internal import CoveyModel
internal import CoveyNetwork

/// Decides which flows are stale: the kernel chose their translation and verdict at their first packet, and the
/// firewall would now choose others. Only flows of Covey's networks and ports can be stale.
struct FlowRules: Sendable {
    private let plan: FlowPlan
    private let history: FlowHistory
    private let hostAddresses: Set<IPAddress>
    /// The blocks of the plan's networks, and of those whose bridges are about to be removed.
    private let blocks: [AddressBlock]

    /// The rules of a plan, on a host with some addresses, of which `gateways` are on Covey's bridges.
    init(_ plan: FlowPlan, _ history: FlowHistory, addresses: [HostAddress], gateways: [HostAddress]) {
        self.plan = plan
        self.history = history
        hostAddresses = Set(addresses.map(\.address))
        let planned = plan.networks.flatMap { [$0.spec.block, $0.spec.block6] }
        let present = gateways.filter { !$0.isLinkLocal }.map(\.blockOfGateway)
        blocks = Array(Set((planned + present).compactMap(\.self)))
    }

    /// Whether no flow can be Covey's.
    var isEmpty: Bool { blocks.isEmpty }

    /// Whether a flow has to be deleted.
    func isStale(_ flow: Flow) -> Bool {
        !isSwitched(flow) && (missesRoute(flow) || hasLostVM(flow) || isDenied(flow))
    }

    /// Whether an address is in one of Covey's networks, and not its gateway.
    func isGuest(_ address: IPAddress) -> Bool { isInside(address) && !isHost(address) }

    /// The other end of a flow. For one that is diverted to the egress proxy, that is where the proxy connects to.
    func peer(of flow: Flow) -> Flow.End { isDiverted(flow) ? flow.destination : flow.target }

    private func isDiverted(_ flow: Flow) -> Bool { isHost(flow.target.address) && !isHost(flow.destination.address) }

    private func isInside(_ address: IPAddress) -> Bool { blocks.contains { $0.contains(address) } }

    private func isHost(_ address: IPAddress) -> Bool { address.isLoopback4 || hostAddresses.contains(address) }

    /// With br_netfilter, flows within a network are tracked too. No rule depends on their entries.
    private func isSwitched(_ flow: Flow) -> Bool {
        let ends = [flow.source.address, flow.target.address]
        return flow.destination == flow.target && blocks.contains { ends.allSatisfy($0.contains) }
            && !ends.contains(where: isHost)
    }

    private func isRelayed(_ flow: Flow) -> Bool {
        flow.destination != flow.target && flow.sender.address != flow.source.address && !isInside(flow.sender.address)
    }

    // MARK: Ports

    /// UDP and unanswered TCP follow their port to its present targets.
    private func missesRoute(_ flow: Flow) -> Bool {
        guard let transport = flow.transport, !flow.isConnection else { return false }
        let route = plan.routes.route(to: flow.destination, transport)
        if flow.destination != flow.target {
            guard isGuest(flow.target.address) else { return false }
            return route?.targets.contains(flow.target) != true || route?.isRelayed != isRelayed(flow)
        }
        // It began while the port led nowhere.
        if isHost(flow.destination.address) { return route?.targets.isEmpty == false }
        // A VM's own flow that leaves from the port gets the packets that its peer sends to the port.
        guard transport == .udp, isGuest(flow.source.address), isHost(flow.sender.address) else { return false }
        return plan.routes.route(to: flow.sender, transport)?.targets.contains(flow.source) == false
    }

    // MARK: Addresses

    private func hasLostVM(_ flow: Flow) -> Bool {
        let target = flow.target.address
        guard isGuest(target), isRelayed(flow) else {
            return hasLostVM(at: flow.source.address, flow) || hasLostVM(at: target, flow)
        }
        // The VM of a cluster port may be on any node, and may have arrived here since the flow began.
        return hasLostVM(at: flow.source.address, flow) || !plan.backends.contains(target) && plan.owners[target] == nil
    }

    private func hasLostVM(at address: IPAddress, _ flow: Flow) -> Bool {
        guard isGuest(address) else { return false }
        let former = history.owners[address]
        if let owner = plan.owners[address] { return (former ?? owner).key != owner.key }
        // A suspended VM continues its connections when it is resumed.
        return !flow.isConnection || former == nil || plan.network(of: address) == nil
    }

    // MARK: Egress

    /// Flows to the host itself and the isolation of networks are checked by the firewall for every packet.
    private func isDenied(_ flow: Flow) -> Bool {
        let target = peer(of: flow).address
        guard let owner = plan.owners[flow.source.address], let network = plan.network(of: flow.source.address),
            !isHost(target), plan.network(of: target)?.id != network.id
        else { return false }
        if !isInside(target) {
            if network.reach?.permits(target) == false { return true }
            // It began while the ruleset was flushed, and would never be masqueraded.
            if flow.sender.address == flow.source.address, !flow.isAnswered, !isDiverted(flow) { return true }
        }
        if isDiverted(flow), plan.forwardPorts.contains(flow.target.port) { return false }
        switch owner.policy {
        case .open, .closed, .except: return !owner.policy.isOpen(to: target)
        case .only(let rules): return !allows(flow, of: owner, rules.filter { fits($0, flow) })
        }
    }

    private func fits(_ rule: EgressRule, _ flow: Flow) -> Bool {
        guard rule.transport == nil || rule.transport == flow.transport, rule.http == nil || isDiverted(flow) else {
            return false
        }
        return rule.ports.map { flow.transport != nil && $0.contains(peer(of: flow).port) } ?? true
    }

    /// - Parameter rules: Those of the owner's rules that have the flow's protocol and port.
    private func allows(_ flow: Flow, of owner: FlowHistory.Owner, _ rules: [EgressRule]) -> Bool {
        let target = peer(of: flow).address
        let former = history.owners[flow.source.address] ?? owner
        if rules.contains(where: { $0.covers(target) }) || flow.isExpected && former == owner { return true }
        // The name may be unknown, but one of the former rules allowed the flow. It stays if all of those do.
        if case .only(let formerRules) = former.policy {
            let candidates = formerRules.filter { fits($0, flow) && ($0.isByName || $0.covers(target)) }
            if !candidates.isEmpty, candidates.allSatisfy(rules.contains) { return true }
        }
        return history.names(of: target, for: owner.key).contains { name in rules.contains { $0.covers(name) } }
    }
}

extension HostAddress {
    /// The block whose first host address this is.
    fileprivate var blockOfGateway: AddressBlock? {
        switch address {
        case .v4(let four): AddressBlock(.v4(IPv4Address(bits: four.bits & ~1)), length: length)
        case .v6(let six): AddressBlock(.v6(IPv6Address(high: six.high, low: six.low & ~1)), length: length)
        }
    }
}
