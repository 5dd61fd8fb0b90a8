internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// An agent's place in a shared kernel, in which it must leave the other members' processes and mounts alone.
struct Membership: Sendable {
    private static let state = Mutex<Membership?>(nil)

    /// Nil while this process's VM has the kernel to itself.
    static var current: Membership? {
        get { state.withLock { $0 } }
        set { state.withLock { $0 = newValue } }
    }

    /// Has the first member's agent, which cannot be killed, end its workload at once.
    static var killSignal: Int32 { covey_first_realtime_signal() + 6 }

    let group: MemberGroup
    /// The keeper's pid for the first member, which has booted the kernel; nil for one that has joined.
    let keeper: Int32?

    /// The workload's processes. The first member sees the whole cgroup tree, and may have made groups anywhere.
    var processes: [Int32] {
        let others = keeper == nil ? [] : MemberGroup.root.children.filter { $0 != .kernel }
        return ([group] + others).flatMap(\.processes).filter { $0 != getpid() }
    }

    /// Ends the workload, and leaves the group empty with its file systems unmounted. The first member's agent is PID 1,
    /// so it stays until the keeper exits.
    func leave() -> Never {
        attempt { () throws(SystemError) in
            _ = try MachineBoot.awaitThing("the end of the processes") {
                let left = processes
                for process in left { _ = kill(process, SIGKILL) }
                return left.isEmpty ? "" : nil
            }
        }
        sync()
        guard let keeper else { _exit(0) }
        MachineBoot.openConsole()
        _ = covey_close_inherited()
        attempt(Keeper.leaveImage)
        attempt { () throws(SystemError) in try writeSetting("/proc/sys/kernel/modprobe", "\(toolPrograms)/modprobe") }
        attempt(MemberGroup.keeper.enter)
        while case let ended = wait(nil), ended != keeper, ended > 0 || errno == EINTR {}
        sync()
        MachineInit.endMachine(.powerOff)
        _exit(1)
    }
}
