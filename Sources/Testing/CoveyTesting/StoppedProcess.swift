internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Sends SIGSTOP, and waits until all threads of the process have stopped. On a busy host they run on for a while.
package func stopAllThreads(of pid: Int32) async throws {
    try check("kill", "\(pid)") { kill(pid, SIGSTOP) }
    try await withDeadline(.seconds(60), "stopping process \(pid)") {
        while try listFolder("/proc/\(pid)/task").contains(where: { isRunning($0, of: pid) }) {
            // It polls, since only a parent is told of a stop, and the caller need not be the parent.
            try await Task.sleep(for: .milliseconds(2))
        }
    }
}

private func isRunning(_ thread: String, of pid: Int32) -> Bool {
    guard let text = try? readText("/proc/\(pid)/task/\(thread)/stat"), let facts = ProcessFacts(stat: text) else {
        return false
    }
    return facts.state != "T" && !facts.isZombie
}
