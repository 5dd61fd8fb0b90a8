internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import Synchronization

/// Deletes the flows that ``FlowRules`` finds stale, so that their next packets are filtered and translated again.
///
/// All calls block. A failure keeps no VM from starting: it is reported in ``problems``, and the work is repeated.
final class FlowSweep: Sendable {
    private struct State {
        var journal: FlowJournal
        var history = FlowHistory([])
        var isLoaded = false
        /// The plan that all flows agree with; nil if that is not known.
        var swept: FlowPlan?
        var sweepProblem: String?
        var journalProblem: String?

        mutating func useJournal(_ body: (inout State) throws -> Void) {
            do {
                try body(&self)
                journalProblem = nil
            } catch {
                journalProblem = "cannot keep the history of open connections: \(CoveyError.wrapping(error))"
            }
        }

        mutating func load() {
            guard !isLoaded else { return }
            isLoaded = true
            useJournal { $0.history = FlowHistory(try $0.journal.read()) }
        }

        mutating func store(_ new: [FlowHistory.Entry]) {
            guard !new.isEmpty else { return }
            useJournal { try $0.journal.append(new, of: $0.history) }
        }
    }

    // Not held while the kernel is asked, because DNS answers wait for it.
    private let state: Mutex<State>

    /// A sweep that keeps its journal in a folder; nothing is touched.
    init(folder: String) { state = Mutex(State(journal: FlowJournal(folder: folder))) }

    /// What failed last.
    var problems: [String] { state.withLock { [$0.sweepProblem, $0.journalProblem].compactMap(\.self) } }

    /// Records that an interface was given addresses for a name.
    func note(_ name: String, _ addresses: [IPAddress], for key: InterfaceKey) {
        state.withLock { state in
            state.load()
            let new = state.history.add(name, addresses, for: key)
            state.store(new)
        }
    }

    /// A name for which an interface was given an address.
    func name(of address: IPAddress, for key: InterfaceKey) -> String? {
        state.withLock { $0.history.names(of: address, for: key).min() }
    }

    /// Makes the flows agree with a plan that the firewall already holds. Calls must not overlap.
    ///
    /// - Parameters:
    ///   - addresses: All of the host's.
    ///   - gateways: Those of them that are on Covey's bridges.
    ///   - repairs: Whether to look even if the plan has not changed, in case the ruleset was flushed.
    func run(_ plan: FlowPlan, addresses: [HostAddress], gateways: [HostAddress], repairs: Bool) {
        let (history, swept) = state.withLock { state in
            state.load()
            return (state.history, state.swept.take())
        }
        var peers: [IPAddress: Set<IPAddress>]?
        if repairs || swept.map({ plan.mayEndFlows(of: $0, history) }) ?? true {
            do {
                peers = try Self.deleteStale(FlowRules(plan, history, addresses: addresses, gateways: gateways))
            } catch {
                let problem = "open connections do not follow changes of ports and egress rules: \(error)"
                state.withLock { $0.sweepProblem = problem + "; the kernel needs nf_conntrack_netlink" }
                return
            }
        }
        state.withLock { [peers] state in
            state.swept = plan
            state.sweepProblem = nil
            let new = state.history.add(plan.owners)
            if let peers { state.history.prune(present: plan.owners, peers: peers) }
            state.store(new)
            if state.history.owners.isEmpty { state.useJournal { try $0.journal.remove() } }
        }
    }

    /// Returns the other ends of the remaining flows, for each address of a VM.
    private static func deleteStale(_ rules: FlowRules) throws(SystemError) -> [IPAddress: Set<IPAddress>] {
        guard !rules.isEmpty else { return [:] }
        var stale: [Flow] = []
        var peers: [IPAddress: Set<IPAddress>] = [:]
        let socket = try ConntrackSocket()
        try socket.forEach { flow in
            guard !rules.isStale(flow) else { return stale.append(flow) }
            let source = flow.source.address
            let target = rules.peer(of: flow).address
            if rules.isGuest(source) { peers[source, default: []].insert(target) }
            if rules.isGuest(target) { peers[target, default: []].insert(source) }
        }
        for flow in stale { try socket.delete(flow, if: rules.isStale) }
        return peers
    }
}
