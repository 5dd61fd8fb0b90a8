import CoveyModel
import CoveyNode
import Testing

@Suite struct FenceLeaseTests {
    @Test("a watchdog's timeout delays the failover, and not the guard's deadline")
    func resetDelay() {
        var lease = FenceLease(timeout: .seconds(11), resetDelay: .seconds(5))
        let plain = lease.begin(during: nil, at: .zero)
        #expect(plain.terms == FenceTerms(timeout: .seconds(16), hold: .zero) && plain.deadline == .seconds(11))
        let hold = FenceLease.Hold(until: Timestamp(milliseconds: 60_000), now: Timestamp(milliseconds: 0))
        let held = lease.begin(during: hold, at: .zero)
        #expect(held.terms?.hold == .seconds(65) && held.deadline == .seconds(60))
    }
}
