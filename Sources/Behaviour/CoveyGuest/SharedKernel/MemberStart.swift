internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Starts the agent of a member that joins a kernel, in its own namespaces and cgroup. From its root disk on, it does
/// what the agent of any VM does.
struct MemberStart {
    let member: GuestMember

    /// Returns in the parent, once the agent is in its cgroup.
    func run() throws {
        let disks = try ([member.name, "covey-tools"] + member.disks).map { try MachineBoot.awaitDisk($0) }
        let port = try MachineBoot.awaitThing("the channel \(member.name)") { MachineBoot.port(named: member.name) }
        let channel = try openFile(port, [.readWrite, .nonBlocking]).release()
        let group = try MemberGroup(creating: member)
        // Only its agent learns which of them are tmpfs volumes.
        try MemoryVolume.carry(member.disks)
        let sharedMemory = try member.ipc.map(cloneSharedMemory)
        let outside = try RouteSocket()
        try enter("net", of: member.network, orCreate: COVEY_NAMESPACE_NETWORK)
        try Self.move(member.interfaces, from: outside, to: getpid())
        try enter("ipc", of: member.ipc, orCreate: COVEY_NAMESPACE_IPC)
        try enter("pid", of: member.pid, orCreate: COVEY_NAMESPACE_PID)
        try group.enter()
        guard try check("fork", member.name, { covey_fork() }) == 0 else { return }
        _ = setsid()
        MachineBoot.openConsole()
        let boot = MachineBoot.join(root: member.name) { () throws(SystemError) in
            // The descriptor keeps the group in reach, whatever the workload mounts.
            let directory = try openFile(group.path, [.readOnly, .directory]).release()
            Membership.current = Membership(group: MemberGroup(path: "/proc/self/fd/\(directory)"), keeper: nil)
            try check("prctl") { covey_adopt_orphans() }
            try check("unshare") { covey_unshare(COVEY_NAMESPACE_MOUNT | COVEY_NAMESPACE_UTS | COVEY_NAMESPACE_CGROUP) }
            try mountKernelFiles(disks: disks)
            guard let sharedMemory else { return }
            try makeFolder("/dev/shm")
            try check("move_mount", "/dev/shm") { covey_attach_mount(sharedMemory, "/dev/shm") }
        }
        Agent.serve(member: boot, on: FileDescriptor(owning: channel))
        _exit(1)
    }

    /// Moves interfaces to a process's network namespace, where they get the first free names.
    static func move(_ interfaces: [MACAddress], from socket: RouteSocket, to process: Int32) throws {
        if !interfaces.isEmpty, !fileExists("/sys/bus/virtio/drivers/virtio_net") {
            _ = try ProgramOutput(of: ["\(toolPrograms)/modprobe", "virtio_net"])
        }
        // The first member's namespace is the one in which they appear.
        guard process != 1 else { return }
        let links = try socket.links()
        for mac in interfaces {
            guard let link = links.first(where: { $0.isDevice && $0.mac == mac }) else { continue }
            try socket.perform(.move(link.index, toNamespaceOf: process, named: "eth%d"), link.name)
        }
    }

    /// Enters a namespace of a member's command, which follows its agent and may have a PID namespace of its own.
    static func enter(_ kind: String, of name: String) throws {
        let workload: MemberGroup = MemberGroup(name).child("workload")
        // The agent's own PID namespace would show more than the member's processes.
        let others: [Int32] = kind == "pid" && fileExists(workload.path) ? [] : MemberGroup(name).processes
        guard let process = workload.processes.min() ?? others.prefix(2).last else {
            throw CoveyError(.conflict, "the container whose \(kind) namespace it joins has stopped")
        }
        let file = try openFile("/proc/\(process)/ns/\(kind)", .readOnly)
        try check("setns", kind) { covey_enter_namespace(file.raw) }
    }

    private func enter(_ kind: String, of name: String?, orCreate flag: Int32) throws {
        if let name { return try Self.enter(kind, of: name) }
        try check("unshare", kind) { covey_unshare(flag) }
    }

    private func cloneSharedMemory(of name: String) throws -> Int32 {
        let own = try openFile("/proc/self/ns/mnt", .readOnly)
        try Self.enter("mnt", of: name)
        let mount = try check("open_tree", "/dev/shm") { covey_clone_mount("/dev/shm") }
        try check("setns", "mnt") { covey_enter_namespace(own.raw) }
        return mount
    }

    /// devtmpfs is one directory for the whole kernel, so a member gets a copy without the others' disks and channels.
    private func mountKernelFiles(disks: [String]) throws(SystemError) {
        var nodes: [(path: String, facts: stat)] = []
        for path in try listFolder("/dev").map({ "/dev/\($0)" }) where !path.utf8.starts(with: "/dev/vport".utf8) {
            var facts = stat()
            guard lstat(path, &facts) == 0, facts.st_mode & S_IFMT == S_IFCHR || disks.contains(path) else { continue }
            nodes.append((path, facts))
        }
        for path in ["/dev", "/proc", "/sys"] { _ = covey_unmount(path, COVEY_UNMOUNT_DETACH) }
        try mountFileSystem("tmpfs", "tmpfs", "/dev", COVEY_MOUNT_NO_SUID, "mode=755")
        try mountFileSystem("proc", "proc", "/proc")
        try mountFileSystem("sysfs", "sysfs", "/sys")
        let mask = umask(0)
        defer { umask(mask) }
        for node in nodes { try check("mknod", node.path) { mknod(node.path, node.facts.st_mode, node.facts.st_rdev) } }
    }
}
