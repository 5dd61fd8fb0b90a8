internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The user's own programs of a copy, run one after another before its other programs go on. Lives on the agent's loop.
///
/// What they write is on the console. One that fails is said there and keeps nobody from going on.
final class ForkHook {
    private let loop: EventLoop
    private let copy: GuestCopy
    private let defaults: ProgramDefaults
    private let done: () -> Void
    private var left: ArraySlice<String>
    private var timer: EventLoop.Timer?
    private var isOver = false
    private var exec: Exec?

    /// Begins with the first of a folder's programs; `done` is called once, when the last has ended or `limit` is over.
    init(
        _ copy: GuestCopy, in folder: String, within limit: Duration, _ defaults: ProgramDefaults, loop: EventLoop,
        done: @escaping () -> Void
    ) {
        self.loop = loop
        self.copy = copy
        self.defaults = defaults.bare
        self.done = done
        left = ForkHook.programs(in: folder)[...]
        timer = loop.after(limit) { [weak self] in self?.giveUp("\(folder) took longer than \(limit.text)") }
        loop.post { [weak self] in self?.next() }
    }

    /// The executable files of a folder, in the order of their names; those that begin with a dot are left out.
    static func programs(in folder: String) -> [String] {
        let names = ((try? listFolder(folder)) ?? []).filter { $0.utf8.first != UInt8(ascii: ".") }
        return names.map { "\(folder)/\($0)" }.filter { path in
            var facts = stat()
            return stat(path, &facts) == 0 && facts.st_mode & S_IFMT == S_IFREG && access(path, X_OK) == 0
        }
    }

    /// Reaps a child that is the one that runs. Returns false where it is not.
    func reapProgram(_ pid: Int32) -> Bool {
        guard let exec, exec.runs(as: pid) else { return false }
        exec.reap()
        return true
    }

    /// Gives up without telling.
    func cancel() {
        isOver = true
        if let timer { loop.cancel(timer) }
        end()
    }

    private func next() {
        guard !isOver else { return }
        guard let path = left.popFirst() else { return finish() }
        let request = GuestExecRequest(
            id: "fork",
            program: Program(
                arguments: [path],
                environment: ["COVEY_HOSTNAME": copy.hostname, "COVEY_MACHINE_ID": copy.identity],
                workingDirectory: "/", user: "0:0"), overflow: .dropOldest)
        let exec = Exec(request, defaults, loop: loop)
        self.exec = exec
        exec.onEnd = { [weak self, weak exec] in
            guard let self, let exec, let exit = exec.exit else { return }
            self.say(path, exit, exec)
            exec.close()
            // Not from within a handler of what is let go here.
            self.loop.post {
                self.exec = nil
                self.next()
            }
        }
        exec.begin()
    }

    private func say(_ path: String, _ exit: GuestExit, _ exec: Exec) {
        for line in exec.lastOutput(4096).split(separator: 10) {
            agentLog("\(path): \(String(decoding: line, as: UTF8.self))")
        }
        switch exit {
        case .exited(0): break
        case .exited(let code): agentLog("\(path) exited with code \(code)")
        case .signalled(let signal): agentLog("\(path) was killed by signal \(signal)")
        case .notStarted(_, let message), .outOfMemory(_, let message): agentLog(message)
        }
    }

    private func giveUp(_ why: String) {
        guard !isOver else { return }
        agentLog("the hooks in \(why); killing them")
        end()
        finish()
    }

    private func end() {
        guard let exec, exec.exit == nil else { return }
        attempt { () throws(SystemError) in try exec.signal(SIGKILL) }
    }

    private func finish() {
        isOver = true
        if let timer { loop.cancel(timer) }
        done()
    }
}
