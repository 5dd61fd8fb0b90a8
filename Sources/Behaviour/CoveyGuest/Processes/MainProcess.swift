internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Starts a VM's command so that PID 1, as the command sees it, has the command's user, streams and environment.
///
/// For root the agent is that PID 1. Other users cannot open the agent's `/proc/1/fd`, so they get a PID namespace with
/// a minimal init. With `noInit` the command itself is the namespace's first process.
final class MainProcess {
    /// The argument that makes the agent's binary the minimal init; a constructor in guest.c reads it.
    static let initArgument = "--namespace-init"

    private let noInit: Bool
    private let needsNamespace: Bool
    /// The cgroup of the workload, which it sees as the root; nil if that is the agent's.
    private let group: MemberGroup?
    /// The namespace's first process.
    private var first: Int32?
    /// The minimal init; nil without one.
    private(set) var initProcess: Int32?

    /// A pidfd of the namespace's first process, for execs to join; nil without a namespace.
    private(set) var namespace: Int32?

    /// - Parameter needsNamespace: Whether root gets a PID namespace too.
    init(noInit: Bool, needsNamespace: Bool, group: MemberGroup? = nil) {
        self.noInit = noInit
        self.needsNamespace = needsNamespace
        self.group = group
    }

    /// Puts a process into the workload's namespaces and cgroup.
    func place(_ process: inout Spawn) {
        process.namespace = namespace
        process.seesOwnGroup = group != nil
        // A fork's hooks run while the workload is frozen.
        guard let group, !group.isFrozen else { return }
        process.group = group.isDivided ? first.flatMap(MemberGroup.init(of:)) : group
    }

    /// Starts the command. ``release()`` must follow when it has exited or failed to start.
    func start(_ command: Spawn) throws(LaunchFailure) -> (pid: Int32, pidfd: Int32) {
        var command = command
        if noInit {
            try shareMounts()
            command.createsNamespace = true
            let started = try command.start()
            namespace = fcntl(started.pidfd, F_DUPFD_CLOEXEC, 3)
            first = started.pid
            return started
        }
        if command.identity.user == 0, !needsNamespace {
            for stream in 0...2 { dup2(command.descriptors[stream], Int32(stream)) }
            let block: [UInt8] = command.environment.flatMap { Array($0.utf8) + [0] }
            if covey_show_environment(block, block.count) != 0 { agentLog("\(SystemError("prctl", "PR_SET_MM"))") }
        } else {
            try shareMounts()
            try startInit(for: command)
            command.namespace = namespace
            command.cover = nil
        }
        return try command.start()
    }

    /// Closes PID 1's copies of the command's streams, so that their readers see the end.
    func release() {
        MachineBoot.openConsole()
        if let initProcess { _ = kill(initProcess, SIGKILL) }
        if let namespace { close(namespace) }
        (initProcess, namespace) = (nil, nil)
        first = nil
    }

    private func startInit(for command: Spawn) throws(LaunchFailure) {
        var process: Spawn = Spawn(
            candidates: ["/proc/self/exe"], arguments: ["covey-init", MainProcess.initArgument],
            environment: command.environment, directory: "/", identity: command.identity,
            descriptors: command.descriptors, createsNamespace: true, group: command.group,
            seesOwnGroup: command.seesOwnGroup
        )
        // A process can open /proc/1/fd only if it has all of the init's capabilities, also one that is confined later.
        if group != nil { process.capabilities = command.capabilities ?? Confinement().capabilities }
        process.filtersCalls = command.filtersCalls
        process.noNewPrivileges = command.noNewPrivileges
        process.cover = command.cover
        let started: (pid: Int32, pidfd: Int32) = try process.start()
        (initProcess, namespace) = (started.pid, started.pidfd)
        first = started.pid
        // The kernel gives /proc/PID/fd to the user at the end of the exec, after it has resumed this process.
        let deadline = ContinuousClock.now + .seconds(5)
        while command.identity.user != 0, (try? FileFacts("/proc/\(started.pid)/fd"))?.user == 0,
            ContinuousClock.now < deadline
        {
            // The VM is booting: the agent's one thread has nothing else to do.
            usleep(500)
        }
    }

    /// The namespace needs its own `/proc` and cgroup tree. All other mounts propagate both ways, for `volume attach` and `cp`.
    private func shareMounts() throws(LaunchFailure) {
        do throws(SystemError) {
            try mountFileSystem("none", nil, "/", COVEY_MOUNT_SHARED | COVEY_MOUNT_RECURSIVE)
            try mountFileSystem("none", nil, "/proc", COVEY_MOUNT_PRIVATE)
            if group != nil { try mountFileSystem("none", nil, "/sys", COVEY_MOUNT_PRIVATE | COVEY_MOUNT_RECURSIVE) }
        } catch { throw LaunchFailure(125, "cannot create a PID namespace: \(error)") }
    }
}
