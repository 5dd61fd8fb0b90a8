internal import CCovey
internal import CoveySystem
internal import Glibc

/// Runs sync(2) in a child process, so that the agent keeps serving while a slow file system is written back.
enum BackgroundSync {
    static func start(on loop: EventLoop, then done: @escaping () -> Void) {
        do throws(SystemError) {
            var pipe = try makePipe()
            let reader = pipe.takeFirst().release()
            let writer = pipe.takeSecond()
            // The pipe closes when the child exits. The agent reaps it like any orphan.
            if try check("fork", "sync", { covey_fork() }) == 0 {
                sync()
                _exit(0)
            }
            try writer.close()
            try loop.add(reader, .readable) { _ in
                loop.remove(reader)
                close(reader)
                done()
            }
        } catch {
            agentLog("\(error)")
            sync()
            done()
        }
    }
}
