import CoveyTesting
import Glibc
import Testing

@Suite(.timeLimit(.minutes(30))) struct FailoverSimulationTests {
    private static let isSoak = getenv("COVEY_SOAK") != nil

    @Test("under partitions, delays, lost replies, crashes, suspends and clock faults no VM runs twice or is lost")
    func seeds() {
        var failovers = 0
        for seed in (0..<(Self.isSoak ? 10_000 : 300)).map({ TestSeed.value &+ UInt64($0) }) {
            var simulation = FailoverSimulation(seed: seed)
            #expect(throws: Never.self, "COVEY_SEED=\(seed)") { try simulation.run() }
            failovers += simulation.failovers
        }
        #expect(failovers > 100)
    }

    @Test("the same holds with many nodes")
    func large() throws {
        var simulation = FailoverSimulation(seed: TestSeed.value, nodes: Self.isSoak ? 1000 : 50)
        try simulation.run()
        #expect(simulation.failovers > 0)
    }

    @Test("a seed replays exactly")
    func replay() throws {
        let traces = try [1, 1, 2].map { (seed: UInt64) in
            var simulation = FailoverSimulation(seed: seed)
            try simulation.run()
            return simulation.trace
        }
        #expect(traces[0] == traces[1] && traces[0] != traces[2])
    }

    @Test("a planted bug is found", arguments: FailoverSimulation.Bug.allCases)
    func planted(bug: FailoverSimulation.Bug) {
        let found = (UInt64(0)..<2000).lazy.compactMap { seed -> String? in
            var simulation = FailoverSimulation(seed: seed, bug: bug)
            do { try simulation.run() } catch { return "\(error)" }
            return nil
        }.first { _ in true }
        #expect(found?.contains("runs on nodes") == true, "\(found ?? "no seed finds it")")
    }
}
