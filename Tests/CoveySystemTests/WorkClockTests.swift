import CoveyModel
import Testing

@testable import CoveySystem

@Suite(.timeLimit(.minutes(10))) struct WorkClockTests {
    @Test(
        "a limit stretches with the load, up to ten times",
        arguments: [(1.0, 4, 6), (1, 10, 0), (6, 4, 6), (6, 10, 10), (6, 55, 5), (6, 60, 0), (500, 100, 0)])
    func remaining(slowdown: Double, elapsed: Int, left: Int) {
        WorkClock.$load.withValue(.fixed(slowdown: slowdown)) {
            #expect(WorkClock.remaining(of: .seconds(10), after: .seconds(elapsed)) == .seconds(left))
        }
    }

    @Test(
        "the slowdown is the load for each CPU",
        arguments: [("0.20 0.1 0.1 1/90 7", 1.0), ("8.00 2.0 1.0 1/90 7", 4), ("0.50 0.1 0.1 13/90 7", 6), ("", 1)])
    func measured(text: String, slowdown: Double) {
        #expect(WorkClock.slowdown(loadAverage: text, cpus: 2) == slowdown)
    }

    @Test("a hang is still found on an overloaded host")
    func hang() async {
        let start = ContinuousClock.now
        let error = await #expect(throws: CoveyError.self) {
            try await WorkClock.$load.withValue(.fixed(slowdown: 1000)) {
                try await withWorkDeadline(.milliseconds(5), "waiting") { () async throws -> Void in
                    try await waitForCancellation()
                }
            }
        }
        #expect(error?.code == .deadline && start.duration(to: .now) >= .milliseconds(50))
    }
}
