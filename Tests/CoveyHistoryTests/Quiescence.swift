import CoreFoundation
import CoveySystem
import Glibc

/// Waits until this process has nothing left to do, so that virtual time never overtakes real work.
///
/// A thread that waits for a CPU counts as busy, so the load of the host does not matter. Only one test may run at a time.
enum Quiescence {
    private static let pool = BlockingPool("quiescence")

    /// Returns false if the process is still busy after using this much CPU time.
    static func wait(cpuLimit: Duration = .seconds(30)) async throws -> Bool {
        try await pool.run {
            let (start, own) = (otherThreadsTime(), ownThread())
            var before = start
            while before - start < cpuLimit {
                usleep(150)
                let now = otherThreadsTime()
                defer { before = now }
                guard now - before < .microseconds(20) else { continue }
                if !hasChildren(), try !hasRunnableThread(besides: own), otherThreadsTime() - now < .microseconds(20) {
                    return true
                }
                usleep(500)
            }
            return false
        }
    }

    private static func otherThreadsTime() -> Duration {
        var (process, thread) = (timespec(), timespec())
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &thread)
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &process)
        return Duration(process) - Duration(thread)
    }

    private static func ownThread() -> String {
        var path = [CChar](repeating: 0, count: 64)
        let count = readlink("/proc/thread-self", &path, path.count)
        return String(
            String(decoding: path.prefix(max(0, count)).map(UInt8.init), as: UTF8.self).split(separator: "/").last ?? ""
        )
    }

    private static func hasChildren() -> Bool {
        var information = siginfo_t()
        return waitid(P_ALL, 0, &information, WEXITED | WNOHANG | WNOWAIT) == 0
    }

    private static func hasRunnableThread(besides own: String) throws -> Bool {
        var line = [CChar](repeating: 0, count: 64)
        for thread in try listFolder("/proc/self/task") where thread != own {
            let file = open("/proc/self/task/\(thread)/stat", O_RDONLY | O_CLOEXEC)
            guard file >= 0 else { continue }
            defer { close(file) }
            guard read(file, &line, line.count - 1) > 0 else { continue }
            // "PID (NAME) STATE ..."
            if strstr(line, ") S ") == nil { return true }
        }
        return false
    }
}
