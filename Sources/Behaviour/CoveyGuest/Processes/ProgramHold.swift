internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Keeps everything in the machine but the agent from running, by the kernel's freezer: no program hears of it.
/// Source: cgroup-v2 documentation of the kernel, "Freezer".
final class ProgramHold {
    private static let held = "covey.held"
    private static let patience = Duration.seconds(2)

    private let tree: String
    private var isHeld = false

    /// `tree` is where the control groups are to be seen.
    init(tree: String = "/run/covey/groups") { self.tree = tree }

    /// Holds what runs; idempotent. Where one cannot be held in time, all go on.
    ///
    /// Blocks for at most ``patience``: of the agent's own work nothing could be done meanwhile.
    ///
    /// - Parameter besideInit: Whether PID 1 is another one, which is held too.
    func hold(besideInit: Bool) throws(CoveyError) {
        isHeld = true
        do throws(SystemError) {
            if MemberGroup.workload == nil {
                try prepare()
                try collect(besideInit: besideInit)
            }
            for group in try groups() { try write("1", "\(group)/cgroup.freeze") }
            try awaitFrozen()
        } catch {
            release()
            ungroup()
            let code: ErrorCode = error.isErrno(ETIMEDOUT) ? .deadline : .failure
            throw CoveyError(code, "cannot freeze the VM's processes: \(error)")
        }
    }

    /// Lets all go on; idempotent.
    func release() {
        isHeld = false
        if fileExists(tree) || MemberGroup.workload != nil { thaw() }
    }

    /// Returns the processes that had no cgroup of their own to the root, unless they are frozen again.
    func ungroup() {
        guard !isHeld else { return }
        attempt { () throws(SystemError) in
            let held = "\(tree)/\(Self.held)"
            guard fileExists(held) else { return }
            // What was in no group before is in none again; programs that begin meanwhile are in the next reading.
            for _ in 0..<16 {
                let processes = try members(of: held)
                if processes.isEmpty { break }
                for process in processes { try move(process, to: tree) }
            }
            _ = rmdir(held)
        }
    }

    /// Lets each group go by itself: one that is removed meanwhile keeps no other one from going on. What is left, or
    /// has come, is in the next reading.
    private func thaw() {
        for _ in 0..<8 {
            do throws(SystemError) {
                let frozen = try groups().filter { ((try? readText("\($0)/cgroup.freeze")) ?? "").trimmed != "0" }
                if frozen.isEmpty { return }
                for group in frozen { attempt { () throws(SystemError) in try write("0", "\(group)/cgroup.freeze") } }
            } catch { agentLog("\(error)") }
        }
    }

    private func prepare() throws(SystemError) {
        try makeFolder(tree, mode: 0o700)
        if !fileExists("\(tree)/cgroup.procs") { try mountFileSystem("cgroup2", "cgroup2", tree) }
        // The root is never held, and the agent is to go on there.
        try write("0", "\(tree)/cgroup.procs")
        try makeFolder("\(tree)/\(Self.held)", mode: 0o755)
    }

    /// Brings what is in no group into one: only groups can be held.
    private func collect(besideInit: Bool) throws(SystemError) {
        let kernel = Set(numbers(in: (try? readText("/proc/2/task/2/children")) ?? "") + [2])
        var spared = kernel.union([getpid()])
        // An agent beside an init is kept alive by its parent.
        if besideInit { spared.insert(getppid()) } else { spared.insert(1) }
        for _ in 0..<64 {
            let free = try members(of: tree).filter { !spared.contains($0) }
            if free.isEmpty { return }
            for process in free where try !move(process, to: "\(tree)/\(Self.held)") { spared.insert(process) }
        }
        throw SystemError("freeze", "processes that start faster than they can be frozen", errno: ETIMEDOUT)
    }

    /// Returns false for one that cannot be moved, which only the kernel's own threads are.
    @discardableResult
    private func move(_ process: Int32, to group: String) throws(SystemError) -> Bool {
        do throws(SystemError) {
            try write("\(process)", "\(group)/cgroup.procs")
        } catch {
            if error.isErrno(EINVAL) { return false }
            if !error.isErrno(ESRCH) { throw error }
        }
        return true
    }

    private func awaitFrozen() throws(SystemError) {
        var watch = StallWatch(limit: Self.patience, isBusy: { false })
        for group in try groups() {
            while fileExists(group), !isFrozen(group) {
                guard !watch.hasExpired() else { throw SystemError("freeze", group, errno: ETIMEDOUT) }
                // The kernel tells by a file only, and nobody else runs.
                usleep(500)
            }
        }
    }

    private func isFrozen(_ group: String) -> Bool {
        let text = (try? readText("\(group)/cgroup.events")) ?? ""
        return text.utf8.split(separator: UInt8(ascii: "\n")).contains { Substring($0) == "frozen 1" }
    }

    /// The workload's group if it has one, and otherwise those directly below the root.
    private func groups() throws(SystemError) -> [String] {
        if let workload = MemberGroup.workload { return [workload.path] }
        return try listFolder(tree).map { "\(tree)/\($0)" }.filter { fileExists("\($0)/cgroup.freeze") }
    }

    private func members(of group: String) throws(SystemError) -> [Int32] {
        numbers(in: try readText("\(group)/cgroup.procs"))
    }

    private func numbers(in text: String) -> [Int32] {
        text.utf8.split { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: " ") }.compactMap { Int32(Substring($0)) }
    }

    private func write(_ text: String, _ path: String) throws(SystemError) {
        let file = try openFile(path, .writeOnly)
        try writeAll(file.raw, Array(text.utf8))
    }
}
