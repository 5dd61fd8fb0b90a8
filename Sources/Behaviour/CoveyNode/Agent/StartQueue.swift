internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// Limits how many VMs of a node start at once. Tenants take turns, and each one's VMs start in the order of their requests.
final class StartQueue: Sendable {
    enum Answer: Equatable {
        case admitted
        /// It is woken at its turn, and must ask again by this uptime, when a slot is taken from a slow start.
        case waiting(until: Duration)
    }

    /// How long one start may keep others waiting on an idle host.
    static let longestTurn = Duration.seconds(30)

    private struct Waiter {
        let id: MachineID
        let wake: @Sendable () -> Void
    }

    private struct State {
        /// When each slot ends.
        var starting: [MachineID: Duration] = [:]
        /// The next tenant comes first.
        var waiting: [(tenant: String, waiters: [Waiter])] = []
    }

    private let slots: Int
    private let state = Mutex(State())

    init(slots: Int) { self.slots = slots }

    /// Joins the queue, or keeps the VM's place in it.
    func request(_ id: MachineID, of tenant: String, at now: Duration, wake: @escaping @Sendable () -> Void) -> Answer {
        let (answer, admitted) = state.withLock { state -> (Answer, [Waiter]) in
            if state.starting[id] != nil { return (.admitted, []) }
            if let index = state.waiting.firstIndex(where: { $0.tenant == tenant }) {
                let isQueued = state.waiting[index].waiters.contains { $0.id == id }
                if !isQueued { state.waiting[index].waiters.append(Waiter(id: id, wake: wake)) }
            } else {
                state.waiting.append((tenant, [Waiter(id: id, wake: wake)]))
            }
            let admitted = admit(&state, at: now).filter { $0.id != id }
            return (
                state.starting[id] != nil ? .admitted : .waiting(until: state.starting.values.min() ?? now), admitted
            )
        }
        for waiter in admitted { waiter.wake() }
        return answer
    }

    /// Gives up a VM's slot or its place in the queue; idempotent.
    func leave(_ id: MachineID, at now: Duration) {
        let admitted = state.withLock { state in
            state.starting[id] = nil
            for index in state.waiting.indices { state.waiting[index].waiters.removeAll { $0.id == id } }
            state.waiting.removeAll { $0.waiters.isEmpty }
            return admit(&state, at: now)
        }
        for waiter in admitted { waiter.wake() }
    }

    private func admit(_ state: inout State, at now: Duration) -> [Waiter] {
        state.starting = state.starting.filter { $0.value > now }
        var admitted: [Waiter] = []
        while state.starting.count < slots, !state.waiting.isEmpty {
            var next = state.waiting.removeFirst()
            let waiter = next.waiters.removeFirst()
            if !next.waiters.isEmpty { state.waiting.append(next) }
            state.starting[waiter.id] = now + WorkClock.stretched(Self.longestTurn)
            admitted.append(waiter)
        }
        return admitted
    }
}
