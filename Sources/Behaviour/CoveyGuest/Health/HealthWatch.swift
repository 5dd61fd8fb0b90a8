internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem

/// Asks a probe for as long as the machine runs, and tells what it comes to. Lives on the agent's loop.
final class HealthWatch {
    private let loop: EventLoop
    private let tell: (GuestEvent) -> Void
    private var probe: Probe?
    private var tally: ProbeTally?
    private var defaults = ProgramDefaults()
    private var current: ProbeAttempt?
    private var pause: EventLoop.Timer?
    private var began = ContinuousClock.now
    private var verdict: GuestHealth?
    private var attemptBegan = ContinuousClock.now
    private var finishedTime = Duration.zero

    /// How long all attempts have taken.
    var probeTime: Duration { finishedTime + (current == nil ? .zero : attemptBegan.duration(to: .now)) }

    /// Whether programs are held: nothing is asked then.
    var isHeld = false

    init(loop: EventLoop, tell: @escaping (GuestEvent) -> Void) {
        self.loop = loop
        self.tell = tell
    }

    /// Asks this probe from now on; the same one goes on, and what it has come to is told again.
    func watch(_ wanted: Probe?, _ defaults: ProgramDefaults) {
        guard wanted != probe else { return repeatVerdict() }
        end()
        guard let wanted else { return }
        probe = wanted
        tally = ProbeTally(wanted)
        self.defaults = defaults
        began = ContinuousClock.now
        loop.post { [weak self] in self?.ask() }
    }

    /// Says again what it has come to, to a host that has just come.
    func repeatVerdict() {
        if let verdict { tell(.health(verdict)) }
    }

    /// Reaps a child that is the probe's. Returns false where it is not.
    func reapProgram(_ pid: Int32) -> Bool {
        guard let exec = current?.exec, exec.runs(as: pid) else { return false }
        exec.reap()
        return true
    }

    /// Asks no more.
    func end() {
        finishedTime = probeTime
        current?.cancel()
        current = nil
        if let pause { loop.cancel(pause) }
        pause = nil
        probe = nil
        tally = nil
        verdict = nil
    }

    private func ask() {
        guard let probe, current == nil else { return }
        pause = nil
        guard !isHeld else {
            pause = loop.after(.milliseconds(100)) { [weak self] in self?.ask() }
            return
        }
        attemptBegan = .now
        current = ProbeAttempt(probe, defaults, loop: loop) { [weak self] failure in self?.answered(probe, failure) }
    }

    private func answered(_ asked: Probe, _ failure: String?) {
        guard let probe, probe == asked, let attempt = current else { return }
        let output = attempt.output
        finishedTime = probeTime
        current = nil
        if let isWell = tally?.take(failure == nil, age: began.duration(to: .now)) {
            let health = GuestHealth(
                isWell: isWell, reason: failure.map { "\(probe.action): \($0)" } ?? "", output: output)
            verdict = health
            tell(.health(health))
        }
        // A service that is still starting is checked more often, so that a long period does not delay "healthy".
        let isStarting = verdict == nil && began.duration(to: .now) < .milliseconds(probe.startPeriodMilliseconds)
        let period = isStarting ? min(probe.periodMilliseconds, 5000) : probe.periodMilliseconds
        pause = loop.after(.milliseconds(period)) { [weak self] in self?.ask() }
    }
}
