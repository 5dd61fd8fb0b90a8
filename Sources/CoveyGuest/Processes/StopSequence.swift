internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Stops the processes of a VM without an init of its own. Lives on the agent's loop.
///
/// The command alone gets the stop signal. Once it has exited, all other processes get SIGTERM. Whatever runs at the end
/// of the grace period gets SIGKILL.
final class StopSequence {
    private enum Stage { case command, others, killed, done }

    private let duties: any MachineDuties
    private let running: () -> [Exec]
    private let done: () -> Void
    private var stage = Stage.command

    /// `running` lists the execs that have not ended; `done` is called once.
    init(duties: any MachineDuties, running: @escaping () -> [Exec], done: @escaping () -> Void) {
        self.duties = duties
        self.running = running
        self.done = done
    }

    private var command: Exec? { running().first { $0.request.id == mainExecID } }

    func begin(signal: Int32, grace: Duration, loop: EventLoop) {
        command?.signalProcess(signal)
        loop.after(grace) {
            guard self.stage != .done else { return }
            self.stage = .killed
            self.duties.signalAll(SIGKILL)
            // A process in uninterruptible sleep must not keep the disks from being flushed.
            loop.after(.milliseconds(500)) { self.finish() }
        }
        advance()
    }

    /// To be called whenever a process has exited.
    func advance() {
        if stage == .command, command == nil {
            stage = .others
            duties.signalAll(SIGTERM)
            duties.signalAll(SIGCONT)
            // Interactive shells ignore SIGTERM, and leave when their terminal hangs up.
            for exec in running() where exec.request.program.terminal {
                exec.signalProcess(SIGHUP)
            }
        }
        if running().isEmpty, !duties.hasProcesses { finish() }
    }

    private func finish() {
        guard stage != .done else { return }
        stage = .done
        done()
    }
}
