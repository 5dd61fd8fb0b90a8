/// Counts a probe's attempts: what they come to is said when it changes. A value without a clock.
package struct ProbeTally: Hashable, Sendable {
    private let probe: Probe
    private var failures = 0
    private var successes = 0

    /// What the attempts have come to: true is well; nil before any verdict.
    package private(set) var isWell: Bool?

    /// A tally of nothing.
    package init(_ probe: Probe) { self.probe = probe }

    /// Takes an attempt in. Returns the verdict where it is another than before.
    ///
    /// - Parameters:
    ///   - succeeded: How the attempt ended.
    ///   - age: Since the probe began; before its start period is over, failures do not count until the first success.
    package mutating func take(_ succeeded: Bool, age: Duration) -> Bool? {
        if succeeded {
            failures = 0
            successes = min(successes + 1, probe.successes)
            return successes >= probe.successes ? judge(true) : nil
        }
        successes = 0
        guard isWell != nil || age >= .milliseconds(probe.startPeriodMilliseconds) else { return nil }
        failures = min(failures + 1, probe.failures)
        return failures >= probe.failures ? judge(false) : nil
    }

    private mutating func judge(_ verdict: Bool) -> Bool? {
        guard verdict != isWell else { return nil }
        isWell = verdict
        return verdict
    }
}
