internal import CCovey
internal import CoveySystem
internal import Glibc

/// Runs work in a child process, so that the agent keeps serving while a slow file system holds it up.
enum BackgroundWork {
    static func start(on loop: EventLoop, _ work: () -> Void, then done: @escaping () -> Void) throws(SystemError) {
        var pipe = try makePipe()
        let end = pipe.takeFirst()
        let writer = pipe.takeSecond()
        // The pipe closes when the child exits. The agent reaps it like any orphan.
        if try check("fork", "", { covey_fork() }) == 0 {
            dup2(writer.raw, STDIN_FILENO)
            _ = covey_close_inherited()
            work()
            _exit(0)
        }
        try writer.close()
        let reader = end.release()
        try loop.add(reader, .readable) { _ in
            loop.remove(reader)
            close(reader)
            done()
        }
    }

    /// Calls sync(2), in the agent itself if no process can be started.
    static func sync(on loop: EventLoop, then done: @escaping () -> Void) {
        do throws(SystemError) { try start(on: loop, Glibc.sync, then: done) } catch {
            agentLog("\(error)")
            Glibc.sync()
            done()
        }
    }
}
