import Testing

@testable import CoveyGuest

@Suite struct StallWatchTests {
    @Test(
        "idle time ends a wait, work only much later, and a gap in which the guest did not run counts once",
        arguments: [(false, 250, 12), (true, 250, 240), (false, 60_000, 12)])
    func expiry(isBusy: Bool, step: Int, samples: Int) {
        let start = ContinuousClock.now
        var watch = StallWatch(limit: .seconds(3), at: start) { isBusy }
        let last = (1...1000).first { watch.hasExpired(at: start + .milliseconds(step * $0)) }
        #expect(last == samples)
    }
}
