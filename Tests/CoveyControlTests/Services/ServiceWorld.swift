import CoveyControl
import CoveyModel
import CoveyTesting
import Testing

/// The real planner, with a model of three nodes. The image `never` never gets ready, and `crash` exits after 5 s.
struct ServiceWorld {
    var state: ServiceState
    var planner = ServicePlanner()
    /// The ready replicas that it must keep.
    var floor = 0
    /// Whether all nodes confirm a withdrawal, and connections finish.
    var drains = true
    private(set) var now = 0
    private(set) var created = 0
    /// The plans that had actions, for the report of a failure.
    private var trace: [(second: Int, spec: ServiceSpec, plan: ServicePlanner.Plan)] = []
    private var ages: [MachineID: Int] = [:]

    init(replicas: Int, hasData: Bool = false) throws {
        var machine = MachineSpec(image: "app")
        if hasData { machine.volumes = [VolumeMount(volume: "data", path: "/data")] }
        state = ServiceState(service: .simulated("web", of: machine, replicas: replicas), replicas: [])
        state.service.spec.progressDeadlineMilliseconds = 30_000
        try settle()
    }

    var spec: ServiceSpec { state.service.spec }
    var images: [String] { reachable.map(\.spec.image) }
    var reachable: [VirtualMachine] { state.replicas.filter(isReachable) }
    private var hasData: Bool { !spec.current.machine.volumes.isEmpty }
    private var ready: Int { reachable.count { $0.takesConnections && $0.spec.service?.departure == nil } }

    mutating func update(_ image: String) {
        var machine = spec.current.machine
        machine.image = image
        state.service.beginVersion(of: machine, imageDigest: nil)
        state.service.metadata.generation += 1
    }

    mutating func rollBack(because reason: String? = nil) throws {
        try state.service.rollBack(because: reason)
        state.service.metadata.generation += 1
    }

    mutating func scale(to count: Int) {
        state.service.spec.replicas = count
        state.service.metadata.generation += 1
        floor = min(floor, hasData ? count - 1 : count)
    }

    mutating func silence(_ node: Int, announcing outage: Duration = .zero) {
        state.silentNodes = [nodeID(node): outage]
        floor = 0
    }

    mutating func drain(_ node: Int) {
        state.closedNodes = [nodeID(node)]
        for (index, replica) in state.replicas.enumerated() where replica.status.node == nodeID(node) {
            state.replicas[index].spec.service?.evicted = true
        }
    }

    mutating func pass(_ seconds: Int) throws { for _ in 0..<seconds { try tick() } }

    mutating func settle() throws {
        let end = now + 600
        try pass(2)
        while state.service.status.phase != .running {
            if now > end { throw CoveyError(.deadline, "it stays \(state.service.status)") }
            try tick()
        }
    }

    /// One second, in which the leader completes at most some actions.
    mutating func tick(actions limit: Int = .max) throws {
        now += 1
        state.replicas = state.replicas.filter { !$0.spec.deleting || !isReachable($0) }
        for index in state.replicas.indices where isReachable(state.replicas[index]) { advance(index) }
        let plan = planner.plan(state, at: .seconds(now))
        state.service.status = plan.status
        if plan.status.phase == .running, spec.current.machine.image != "crash" {
            floor = spec.replicas - (hasData ? 1 : 0)
        }
        if !plan.actions.isEmpty { trace.append((now, spec, plan)) }
        for action in plan.actions.prefix(limit) { try perform(action) }
        guard ready < floor else { return }
        let lines = ["\(ready) of \(floor) are ready at \(now) s, after:"] + trace.suffix(15).map(describe)
        throw CoveyError(.failure, lines.joined(separator: "\n"))
    }

    private func describe(second: Int, spec: ServiceSpec, plan: ServicePlanner.Plan) -> String {
        let replicas = plan.status.replicas.map { "\($0.name) v\($0.version) \($0.state)" }
        let wanted = "\(spec.replicas) of v\(spec.current.number) (\(spec.current.machine.image))"
        return "\(second) s, \(wanted): \(replicas) \(plan.actions)"
    }

    private func isReachable(_ replica: VirtualMachine) -> Bool {
        replica.status.node.flatMap { state.silentNodes[$0] } == nil
    }

    private mutating func advance(_ index: Int) {
        var replica = state.replicas[index]
        let age = ages[replica.metadata.id, default: 0] + 1
        ages[replica.metadata.id] = age
        let departure = replica.spec.service?.departure
        if departure == .stopping {
            replica.status.phase = .stopped
        } else if replica.spec.image == "crash", age % 8 == 7 {
            replica.status.phase = .stopped
            replica.status.lastEnd = .programExited
            replica.status.restarts += 1
        } else if replica.spec.image != "never", age % 8 == 2 {
            replica.status.simulateReady()
        }
        if drains, departure == .withdrawing { state.withdrawn.insert(replica.metadata.id) }
        if drains, departure == .draining {
            replica.status.conditions.set(
                Condition(type: .drained, state: .yes, reason: "", message: "", since: replica.metadata.createdAt))
        }
        state.replicas[index] = replica
    }

    private mutating func perform(_ action: ServiceAction) throws {
        switch action {
        case .create(let slot): try create(slot)
        case .makeRoom(let id, _): try perform(.advance(id, to: .withdrawing))
        case .advance(let id, let step): state.replicas[try index(id)].spec.service?.departure = step
        case .delete(let id): state.replicas[try index(id)].spec.markDeleted(because: .requested)
        case .backUp, .schedule: throw CoveyError(.failure, "it has no backups")
        case .rollBack(let reason): try rollBack(because: reason)
        case .removeService: throw CoveyError(.failure, "nobody has deleted it")
        }
    }

    private func index(_ id: MachineID) throws -> Int {
        try #require(state.replicas.firstIndex { $0.metadata.id == id })
    }

    private mutating func create(_ slot: Int) throws {
        let isVolumeInUse = hasData && state.replicas.contains { $0.spec.service?.slot == slot }
        if reachable.count > spec.replicas || isVolumeInUse {
            throw CoveyError(.failure, "one too many for slot \(slot): \(state.service.status)")
        }
        created += 1
        var replica = state.service.replica(MachineID(high: 0, low: UInt64(created)), slot: slot)
        replica.status.node = (0..<3).map { nodeID((slot - 1 + $0) % 3 + 1) }.first {
            state.silentNodes[$0] == nil && !state.closedNodes.contains($0)
        }
        state.replicas.append(replica)
    }
}
