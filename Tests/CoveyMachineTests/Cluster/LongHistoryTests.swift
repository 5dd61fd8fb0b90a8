import CoveyHistories
import CoveyTesting
import Glibc
import Testing

@Suite("Generated operator histories on real daemons, etcd and QEMU", .tags(.machine), .serialized)
struct LongHistoryTests {
    @Test("a quarter of an hour of histories breaks no invariant")
    func histories() async throws {
        let chosen = getenv("COVEY_HISTORY").flatMap { UInt64(String(cString: $0)) }
        let end = ContinuousClock.now + .seconds(900)
        var seed = chosen ?? TestSeed.value >> 16
        repeat {
            try await LocalCluster.with { cluster in
                try await RunLedger.watch(nil) {
                    let history = try await History.generate(seed: seed, steps: 50, until: end, on: RealFleet(cluster))
                    print("COVEY_HISTORY=\(seed)\n\(history)")
                    // An error, so that the daemons' logs are shown.
                    if let violation = history.violation {
                        Issue.record("COVEY_HISTORY=\(seed), \(history)")
                        throw violation
                    }
                }
            }
            seed += 1
        } while chosen == nil && .now < end
    }
}
