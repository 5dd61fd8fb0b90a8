internal import CoveyModel
internal import CoveyNetwork

/// What a flow does not say about itself: which VM had its address, under which policy, and which name it was for.
struct FlowHistory: Sendable {
    /// The interface that the flows of an address belong to, and the egress policy that has allowed them.
    struct Owner: Hashable, Sendable {
        var key: InterfaceKey
        var policy: EgressPolicy
    }

    /// One fact, as the ``FlowJournal`` stores it: with a policy it is an owner, with a name a DNS answer.
    struct Entry: Codable, Sendable {
        var machine: MachineID
        var index: Int
        var address: IPAddress
        var policy: EgressPolicy?
        var name: String?
    }

    private struct Answer: Hashable {
        var address: IPAddress
        var name: String
    }

    /// How many pairs of a name and an address are kept for an interface.
    static let answerLimit = 1024

    /// By the VM's address. An owner that has left stays for as long as it has flows.
    private(set) var owners: [IPAddress: Owner] = [:]
    /// Each answer with the value of `uses` when it was last given or had a flow.
    private var answers: [InterfaceKey: [Answer: Int]] = [:]
    private var uses = 0

    /// The history that some entries record, the oldest first.
    init(_ entries: [Entry]) {
        for entry in entries {
            let key = InterfaceKey(machine: entry.machine, index: entry.index)
            if let policy = entry.policy { owners[entry.address] = Owner(key: key, policy: policy) }
            if let name = entry.name { use(Answer(address: entry.address, name: name), key) }
        }
    }

    /// All of it, the oldest answers first.
    var entries: [Entry] {
        owners.map { Entry($1.key, $0, policy: $1.policy) }
            + answers.flatMap { key, answers in
                answers.sorted { $0.value < $1.value }.map { Entry(key, $0.key.address, name: $0.key.name) }
            }
    }

    /// The names for which an interface was given an address.
    func names(of address: IPAddress, for key: InterfaceKey) -> [String] {
        answers[key, default: [:]].keys.filter { $0.address == address }.map(\.name)
    }

    /// Records a DNS answer. Returns what is new.
    mutating func add(_ name: String, _ addresses: [IPAddress], for key: InterfaceKey) -> [Entry] {
        let new = addresses.filter { answers[key]?[Answer(address: $0, name: name)] == nil }
        for address in addresses { use(Answer(address: address, name: name), key) }
        if let all = answers[key], all.count > Self.answerLimit {
            let newest = all.sorted { $0.value > $1.value }.prefix(Self.answerLimit * 3 / 4)
            answers[key] = Dictionary(uniqueKeysWithValues: newest.map { ($0.key, $0.value) })
        }
        return new.map { Entry(key, $0, name: name) }
    }

    /// Records the present owners. Returns what is new.
    mutating func add(_ present: [IPAddress: Owner]) -> [Entry] {
        let new = present.filter { owners[$0.key] != $0.value }
        owners.merge(new) { $1 }
        return new.map { Entry($1.key, $0, policy: $1.policy) }
    }

    /// Forgets the owners that are absent and have no flows, and keeps the answers with flows from being displaced.
    ///
    /// - Parameter peers: For each address of a VM, the other ends of its flows.
    mutating func prune(present: [IPAddress: Owner], peers: [IPAddress: Set<IPAddress>]) {
        owners = owners.filter { present[$0.key] != nil || peers[$0.key] != nil }
        let keys = Set(owners.values.map(\.key))
        answers = answers.filter { keys.contains($0.key) }
        for (address, others) in peers {
            guard let key = owners[address]?.key else { continue }
            for answer in answers[key, default: [:]].keys where others.contains(answer.address) { use(answer, key) }
        }
    }

    private mutating func use(_ answer: Answer, _ key: InterfaceKey) {
        uses += 1
        answers[key, default: [:]][answer] = uses
    }
}

extension FlowHistory.Entry {
    fileprivate init(_ key: InterfaceKey, _ address: IPAddress, policy: EgressPolicy? = nil, name: String? = nil) {
        self.init(machine: key.machine, index: key.index, address: address, policy: policy, name: name)
    }
}
