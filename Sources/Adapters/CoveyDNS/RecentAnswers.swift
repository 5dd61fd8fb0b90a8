internal import CoveyModel
internal import CoveyNetwork
internal import Synchronization

/// Passes answers on to a listener, and keeps them while they are valid. The processes of a fork or a resumed VM have
/// them in their memory, and do not ask again.
final class RecentAnswers: AnswerListener {
    private struct Answer: Hashable {
        let index: Int
        let name: String
        let addresses: Set<IPAddress>
    }

    private static let mostPerVM = 256

    private let listener: any AnswerListener
    private let policies: EgressPolicies
    private let expiries = Mutex<[MachineID: [Answer: ContinuousClock.Instant]]>([:])

    init(_ listener: any AnswerListener, policies: EgressPolicies) {
        self.listener = listener
        self.policies = policies
    }

    func answers(_ name: String, to key: InterfaceKey, addresses: [IPAddress], timeToLive: Duration) async {
        let now = ContinuousClock.now
        let answer = Answer(index: key.index, name: name, addresses: Set(addresses))
        expiries.withLock { all in
            if all[key.machine] == nil { all = all.filter { $0.value.values.contains { $0 > now } } }
            var own = all.removeValue(forKey: key.machine) ?? [:]
            if own.count >= Self.mostPerVM, let first = own.min(by: { $0.value < $1.value }) { own[first.key] = nil }
            own[answer] = now + max(timeToLive, EgressPolicy.shortestOpening)
            all[key.machine] = own
        }
        await listener.answers(name, to: key, addresses: addresses, timeToLive: timeToLive)
    }

    /// Only the names that the policy of `machine` allows are repeated.
    func replay(of source: MachineID, to machine: MachineID) async {
        let now = ContinuousClock.now
        for (answer, expiry) in expiries.withLock({ $0[source] ?? [:] }) where expiry > now {
            let key = InterfaceKey(machine: machine, index: answer.index)
            guard let name = DNSName(answer.name), policies[key]?.rules.contains(where: { $0.names(name) }) == true
            else { continue }
            await answers(answer.name, to: key, addresses: Array(answer.addresses), timeToLive: expiry - now)
        }
    }
}
