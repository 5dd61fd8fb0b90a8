import CoveyHistories
import CoveyTesting
import Glibc
import Testing

@Suite("Generated operator histories on a simulated cluster", .serialized)
struct HistoryTests {
    private static func setting(_ name: String) -> UInt64? { getenv(name).flatMap { UInt64(String(cString: $0)) } }

    @Test("every mutating RPC is in the generator, or is excluded with a reason")
    func coverage() {
        #expect(MethodCoverage.mutating.symmetricDifference(MethodCoverage.left) == MethodCoverage.generated)
    }

    @Test("no history breaks an invariant")
    func histories() async throws {
        let isSoak = Self.setting("COVEY_SOAK") != nil
        let first = Self.setting("COVEY_HISTORY") ?? (isSoak ? TestSeed.value >> 16 : 1)
        let count = Self.setting("COVEY_HISTORIES") ?? (Self.setting("COVEY_HISTORY") != nil ? 1 : isSoak ? 50 : 4)
        var (successes, shortened) = ([String: Int](), Set<Violation.Rule>())
        let omitted =
            getenv("COVEY_HISTORY_WITHOUT").map { String(cString: $0).split(separator: ",").map(String.init) } ?? []
        for seed in first..<first + count {
            let hosts = [3, 3, 4, 5][Int(seed % 4)]
            let start = ContinuousClock.now
            var history = try await SimulatedFleet.with(hosts: hosts) {
                try await History.generate(seed: seed, steps: 50, without: Set(omitted), on: $0)
            }
            print(
                "history \(seed): \(history.count) steps, \(start.duration(to: .now)) \(history.violation?.message ?? "ok")"
            )
            if getenv("COVEY_HISTORY_LOG") != nil { print(history) }
            fflush(nil)
            successes.merge(history.successes, uniquingKeysWith: +)
            guard let rule = history.violation?.rule else { continue }
            if shortened.insert(rule).inserted {
                history = try await history.shortened(attempts: Int(Self.setting("COVEY_HISTORY_SHORTEN") ?? 40)) {
                    try await SimulatedFleet.with(hosts: hosts, $0)
                }
            }
            Issue.record("COVEY_HISTORY=\(seed), \(hosts) hosts, \(history)")
        }
        #expect(successes["write", default: 0] > 0 || count == 1, "the histories must write data")
        print(successes.sorted { $0.key < $1.key }.map { "\($0): \($1)" }.joined(separator: ", "))
    }
}
