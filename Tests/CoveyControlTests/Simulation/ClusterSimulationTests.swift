import CoveyTesting
import Glibc
import Testing

@Suite(.timeLimit(.minutes(60))) struct ClusterSimulationTests {
    private func run(_ seed: UInt64, bug: ClusterSimulation.Bug? = nil, tasks: Bool = false) -> ClusterSimulation {
        let simulation = ClusterSimulation(seed: seed, bug: bug)
        if tasks || bug == .unguardedTask { simulation.runTasks() } else { simulation.run() }
        return simulation
    }

    @Test("under faults no VM runs twice or is lost, no node is overcommitted, no rule is broken, and nothing is left")
    func seeds() {
        var counts: [String: Int] = [:]
        for seed in (0..<(getenv("COVEY_SOAK") == nil ? 25 : 500)).map({ TestSeed.value &+ UInt64($0) }) {
            let simulation = run(seed)
            #expect(simulation.violations == [], "COVEY_SEED=\(seed)")
            counts.merge(simulation.counts, uniquingKeysWith: +)
        }
        print("simulated: \(counts.sorted { $0.key < $1.key })")
        for what in ["migrated", "taken over", "failover", "preempted", "deleted", "compacted watch"] {
            #expect(counts[what] != nil, "\(what)")
        }
    }

    @Test("under the same faults each task gets one result, and no two of its attempts run at once")
    func tasks() {
        var counts: [String: Int] = [:]
        for seed in (0..<(getenv("COVEY_SOAK") == nil ? 12 : 300)).map({ TestSeed.value &+ UInt64($0) }) {
            let simulation = run(seed, tasks: true)
            #expect(simulation.violations == [], "COVEY_SEED=\(seed)")
            counts.merge(simulation.counts, uniquingKeysWith: +)
        }
        print("simulated: \(counts.sorted { $0.key < $1.key })")
        for outcome in ["succeeded", "failed", "lost"] { #expect(counts["attempt \(outcome)"] != nil, "\(outcome)") }
    }

    @Test("a seed replays exactly")
    func replay() {
        let traces = [1, 1, 2].map { run($0).trace }
        #expect(traces[0] == traces[1] && traces[0] != traces[2])
    }

    @Test("a planted bug is found", arguments: ClusterSimulation.Bug.allCases)
    func planted(bug: ClusterSimulation.Bug) {
        // About one seed in 200 exposes the takeover. A change in the order of store calls changes which.
        let first: UInt64 = bug == .takeoverWithoutCompares ? 3050 : 0
        let found = (first..<first + 1000).first { run($0, bug: bug).violations.contains { $0.contains("runs on") } }
        #expect(found != nil)
    }
}
