internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The agent that runs a shared kernel's ``KeeperCommand``s. It has no member's files, so it outlives any of them.
enum Keeper {
    /// Makes the calling agent the first member, and forks the keeper.
    static func start(for first: GuestMember) throws(SystemError) {
        guard Membership.current == nil else { return }
        PluggedDisks.loadDrivers()
        let isLimited = MemberGroup.workload != nil
        let group = isLimited ? MemberGroup.first : try MemberGroup(creating: first)
        try makeFolder(MemberGroup.keeper.path, mode: 0o755)
        try (isLimited ? MemberGroup.firstAgent : group).takeProcesses(of: .root)
        var pipe = try makePipe()
        let reader = pipe.takeFirst()
        let writer = pipe.takeSecond()
        let keeper = try check("fork", "the keeper") { covey_fork() }
        if keeper == 0 {
            attempt(serve)
            _exit(1)
        }
        // Until it closes the pipe, it is one of the first member's processes.
        try writer.close()
        _ = try readSome(reader.raw)
        Membership.current = Membership(group: group, keeper: keeper)
    }

    private static func serve() throws(SystemError) {
        _ = setsid()
        MachineBoot.openConsole()
        try MemberGroup.keeper.enter()
        try writeSetting("/proc/self/oom_score_adj", "-1000")
        try check("unshare") { covey_unshare(COVEY_NAMESPACE_MOUNT) }
        let volumes: [String] = MemoryVolume.present
        try MemoryVolume.carry(volumes)
        try leaveImage()
        for serial in volumes { try MemoryVolume(serial: serial).provide() }
        _ = covey_close_inherited()
        let port = try MachineBoot.awaitThing("the keeper's channel") {
            for bridge in DeviceBridge.all { attempt(bridge.scan) }
            return MachineBoot.port(named: KeeperCommand.channel)
        }
        let loop = try EventLoop()
        let hello = GuestHello(
            abilities: [.exec, .copy, .containers], agentVersion: CoveyVersion.current, bootID: MachineBoot.bootID,
            configured: true)
        let server = try AgentServer(
            loop: loop, link: try openFile(port, [.readWrite, .nonBlocking]), hello: hello,
            duties: MachineInit(loop: loop))
        try server.begin()
        // The host can also end the sharing by removing the bridge.
        while fileExists(port) { try loop.turn(limit: .seconds(1)) }
        withExtendedLifetime(server) {}
    }

    /// Replaces all mounts of this mount namespace by the kernel's file systems and the tools disk.
    static func leaveImage() throws(SystemError) {
        try mountFileSystem("none", nil, "/", COVEY_MOUNT_PRIVATE | COVEY_MOUNT_RECURSIVE)
        // Every image has this mount point.
        try mountFileSystem("tmpfs", "tmpfs", "/sys", 0, "mode=755")
        try check("chdir", "/sys") { chdir("/sys") }
        try check("pivot_root") { covey_pivot_root() }
        let systems = [("devtmpfs", "/dev"), ("proc", "/proc"), ("sysfs", "/sys"), ("cgroup2", MemberGroup.root.path)]
        for (type, path) in systems {
            try makeFolder(path, mode: 0o755)
            try mountFileSystem(type, type, path)
        }
        try MachineBoot.mountTools()
    }
}
