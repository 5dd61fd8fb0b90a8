import CoveyControl
import CoveyModel
import CoveyRepositories
import Testing

/// Drives a ``ClusterSimulation`` step by step, with the default timeout and an elected leader, at first node 1.
///
/// The simulation's invariants hold throughout, and when a script ends everything must converge without leftovers.
struct ClusterScript: Sendable {
    /// From a node's last heartbeat until its guard has killed its HA VMs.
    static let killTime = Duration.seconds(11) + .milliseconds(SimulatedNode.guardInterval)
    /// From a fencing until the first failover: the timeout and 2 s to kill, with 6 % for drift.
    static let failoverWait = Duration.milliseconds(13_780)

    let world: ClusterSimulation
    /// Reads and writes without delay or faults.
    let records: Repositories
    var now: Duration { world.time.now }

    /// Returns the digest of the run.
    @discardableResult
    static func play(
        nodes: Int = 3, seed: UInt64 = 1, sourceLocation: SourceLocation = #_sourceLocation,
        _ script: @escaping @Sendable (ClusterScript) async throws -> Void
    ) -> Int {
        let world = ClusterSimulation(seed: seed, isScripted: true)
        world.run(nodes: nodes) { observer in
            // Nodes do not renew their leases in step.
            for node in world.nodes {
                node.start()
                await world.time.sleep(milliseconds: 700)
            }
            try await script(ClusterScript(world: world, records: observer))
            world.chooseFault = nil
        }
        #expect(world.violations == [], sourceLocation: sourceLocation)
        return world.trace
    }

    subscript(number: Int) -> SimulatedNode { world.nodes[number - 1] }

    // MARK: Acting

    static func spec(isHA: Bool = true, cpus: Int = 1, _ change: (inout Placement) -> Void = { _ in }) -> MachineSpec {
        var (spec, placement) = (MachineSpec(image: "busybox"), Placement())
        if isHA { placement.onPartition = .stop }
        change(&placement)
        (spec.placement, spec.cpus, spec.restart) = (placement, cpus, .always)
        return spec
    }

    func create(_ name: String, on node: Int? = nil, _ spec: MachineSpec = ClusterScript.spec()) async throws
        -> MachineID
    {
        guard let id = await world.create(name, spec, on: node.map(nodeID)) else { throw CancellationError() }
        return id
    }

    /// Creates a VM, and waits until it runs.
    @discardableResult
    func run(_ name: String, on node: Int? = nil, _ spec: MachineSpec = ClusterScript.spec()) async throws -> MachineID
    {
        let id = try await create(name, on: node, spec)
        try await wait(until: "\(name) runs") { hosts(of: id).count == 1 }
        return id
    }

    func wait(seconds: Int) async { await world.time.sleep(milliseconds: seconds * 1000) }

    func wait(until what: String, _ holds: () async throws -> Bool) async throws {
        let limit = now + .seconds(150)
        while try await !holds() {
            guard now < limit, !world.isOver else { throw CoveyError(.deadline, "in vain: \(what)") }
            await world.time.sleep(milliseconds: 250)
        }
    }

    // MARK: Observing

    func runs(of id: MachineID) -> [ClusterSimulation.Interval] { world.ledger[id] ?? [] }

    /// The node of each run that a VM has had.
    func history(of id: MachineID) -> [Int] { runs(of: id).map(\.node) }

    /// The nodes on which a VM runs now.
    func hosts(of id: MachineID) -> [Int] { runs(of: id).filter { $0.end == nil }.map(\.node) }

    func isUntouched(_ id: MachineID) -> Bool { runs(of: id).map(\.end) == [nil] }

    /// Whether a VM's first run ended after a fault, and no later than the guard's deadline allows.
    func wasKilledInTime(_ id: MachineID, after fault: Duration) -> Bool {
        runs(of: id).first?.end.map { (fault...fault + Self.killTime).contains($0) } ?? false
    }

    var fencings: [Duration] { times { $0.writes(below: "fenced/") } }
    var failovers: [Duration] { times(of: \.isFailover) }

    /// When such transactions were committed.
    func times(of isMatch: (Transaction) -> Bool) -> [Duration] {
        world.commits.filter { $0.succeeded && isMatch($0.transaction) }.map(\.at)
    }

    func hasEvent(_ text: String) async throws -> Bool {
        try await records.events.list(.standard).items.contains { $0.message.contains(text) }
    }
}

extension Transaction {
    var isFailover: Bool {
        compares.contains { if case .modRevision(let key, _) = $0 { key.text.hasPrefix("fenced/") } else { false } }
    }

    /// Its keys without their ids, which tells the kinds of writes apart. Empty unless it concerns a VM.
    var shape: [String] {
        let keys = success.compactMap { operation -> String? in
            switch operation {
            case .put(let key, _, _): "put/\(key.text)"
            case .delete(let key): "delete/\(key.text)"
            case .get: nil
            }
        }.map { $0.split(separator: "/").filter { !$0.contains(where: \.isNumber) } }
        let concernsVM = keys.contains { $0.contains("run") || $0.contains("spec") || $0.contains("status") }
        return concernsVM ? keys.map { $0.joined(separator: "/") } : []
    }
}

/// A variable that a script shares with its faults. Only one task runs at a time on ``VirtualTime``.
final class Shared<Value>: @unchecked Sendable {
    var value: Value

    init(_ value: Value) { self.value = value }
}
