/// Programs that a copy of a machine has of its source, and which its host knows nothing of. Lives on the agent's loop.
final class CutOffExecs {
    /// Those that run.
    private(set) var all: [Exec] = []
    /// Called when one has ended.
    var onEnded: () -> Void = {}

    /// Takes one, which goes on with nobody at the other end of its streams.
    func take(_ exec: Exec) {
        guard exec.exit == nil else { return exec.close() }
        exec.onOutput = {}
        exec.onInputDrained = {}
        exec.onEnd = { [weak self, weak exec] in
            exec?.close()
            self?.all.removeAll { $0 === exec }
            self?.onEnded()
        }
        all.append(exec)
        exec.cutOff()
    }

    /// Reaps a child that is one of them. Returns false where it is not.
    func reap(_ pid: Int32) -> Bool {
        guard let exec = all.first(where: { $0.runs(as: pid) }) else { return false }
        exec.reap()
        return true
    }
}
