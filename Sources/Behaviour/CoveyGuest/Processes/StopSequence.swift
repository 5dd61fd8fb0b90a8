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

    /// A task that was restored from a snapshot runs beside the snapshot's main process.
    private var commands: [Exec] { running().filter { $0.request.id == mainExecID || $0.request.isCommand } }

    func begin(signal: Int32, grace: Duration, loop: EventLoop) {
        guard grace > .zero else { return kill(loop: loop) }
        for command in commands { command.signalProcess(signal) }
        loop.after(grace) { self.kill(loop: loop) }
        advance()
    }

    /// Ends the grace period.
    func kill(loop: EventLoop) {
        guard stage == .command || stage == .others else { return }
        stage = .killed
        duties.signalAll(SIGKILL)
        // A process in uninterruptible sleep must not keep the disks from being flushed.
        loop.after(.milliseconds(500)) { self.finish() }
        advance()
    }

    /// To be called whenever a process has exited.
    func advance() {
        if stage == .command, commands.isEmpty {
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
