package import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem

extension AgentServer {
    /// The machine's program has ended, and the machine powers off once a host has taken that in. One that is there and
    /// does not gets some seconds; while none is, the machine waits: the daemon that comes back is to learn the code.
    func powerOffWhenIgnored(patience: Int) {
        loop.after(.seconds(3)) {
            guard self.goingDown == nil else { return }
            // While the host is attached, output is still on its way to a slow reader.
            let patience = self.isHeard && self.execs[mainExecID]?.attachment == nil ? patience - 1 : 2
            if patience == 0 { self.mainTaken?() } else { self.powerOffWhenIgnored(patience: patience) }
        }
    }

    /// The VM's command; nil if it has none.
    var command: Exec? { execs[mainExecID] ?? execs.values.first { $0.request.isCommand } }

    /// Runs `body` once the host has acknowledged the main program's end, at most after `limit`.
    private func awaitMainTaken(_ limit: Duration, _ body: @escaping () -> Void) {
        guard execs[mainExecID]?.exit != nil else { return body() }
        mainTaken = loop.once(after: limit, body)
    }

    /// Announces that the machine goes down, and does it. No grace period also cuts short an earlier shutdown.
    package func shutDown(_ how: GuestShutdown, grace: Duration, reason: String) {
        guard goingDown == nil else {
            guard grace == .zero else { return }
            if let stopping { stopping.kill(loop: loop) } else { finish(how) }
            return
        }
        goingDown = how
        readiness?.end()
        health.end()
        tell(how == .reboot ? .rebooting : .poweringOff(reason: reason))
        guard duties.beginShutdown(how) else {
            loop.after(grace) { self.finish(how) }
            return
        }
        stopping = StopSequence(
            duties: duties, running: { (self.execs.values + self.cutOff.all).filter { $0.exit == nil } },
            done: { self.awaitMainTaken(self.isHeard ? .seconds(2) : .zero) { self.finish(how) } })
        stopping?.begin(signal: defaults.stopSignal, grace: grace, loop: loop)
    }

    /// The machine goes down by itself: tells the host.
    package func announce(_ event: GuestEvent) {
        guard goingDown == nil else { return }
        goingDown = event == .rebooting ? .reboot : .powerOff
        tell(event)
        link.flush(limit: .milliseconds(200))
    }

    private func finish(_ how: GuestShutdown) {
        link.finish(limit: .seconds(1))
        duties.end(how)
    }
}
