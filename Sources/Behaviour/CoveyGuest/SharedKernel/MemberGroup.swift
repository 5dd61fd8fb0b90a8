internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The cgroup of a member of a shared kernel, or of its keeper. Source: Linux, admin-guide/cgroup-v2.rst.
struct MemberGroup: Equatable {
    static let root = MemberGroup(path: "/sys/fs/cgroup")
    /// The parent of all others.
    static let kernel = MemberGroup(path: "\(root.path)/covey.kernel")
    static let keeper = MemberGroup("keeper")

    /// The member that has booted the kernel. If it was limited from its start, it has two children.
    static let first = MemberGroup(GuestMember.first)
    static let firstAgent = MemberGroup("\(GuestMember.first)/agent")
    private static let firstWorkload = MemberGroup("\(GuestMember.first)/workload")
    /// What the first member's agent may use beside its workload.
    private static let agentMemory = ByteCount.mebibytes(32)

    /// Where this member's processes are, apart from its agent; nil if they have no group of their own.
    static var workload: MemberGroup? {
        let group: MemberGroup = Membership.current?.group.child("workload") ?? firstWorkload
        return fileExists(group.path) ? group : nil
    }

    /// For the first member: whether another container is in its kernel. A guest for a copy has no workload.
    static var firstHasNeighbours: Bool {
        kernel.children.contains { $0 != first && fileExists($0.child("workload").path) }
    }

    /// The group that limits this agent's workload; nil if it has the whole VM.
    static var own: MemberGroup? { workload ?? Membership.current?.group }

    /// The bytes of shared memory that are charged to groups which have been removed.
    static var leftover: Int64 {
        func present() -> Int64 { kernel.children.reduce(0) { $0 + $1.number("shmem", in: "memory.stat") } }
        let before = present()
        let total = kernel.number("shmem", in: "memory.stat")
        // A member may allocate or free meanwhile. Too much is the safe error.
        return max(total - min(before, present()), 0)
    }

    let path: String

    init(path: String) { self.path = path }

    init(_ name: String) { path = "\(Self.kernel.path)/\(name)" }

    /// The group of a process; nil if it has exited.
    init?(of process: Int32) {
        let lines = ((try? readText("/proc/\(process)/cgroup")) ?? "")[...].parts(10)
        guard let line = lines.first(where: { $0.utf8.starts(with: "0::".utf8) }) else { return nil }
        path = Self.root.path + String(Substring(line.utf8.dropFirst(3)))
    }

    /// Creates a member's group with its limits.
    init(creating member: GuestMember) throws(SystemError) {
        self.init(member.name)
        try makeFolder(path, mode: 0o755)
        for parent in [Self.root, Self.kernel] { try parent.handDownControllers() }
        try limit(to: member)
    }

    /// Gives the calling agent, and the workload that it is about to start, a group each within the member's.
    static func limitWorkload(to member: GuestMember, processes: Int64?) throws(SystemError) {
        var whole = member
        whole.memory = ByteCount(member.memory.bytes + agentMemory.bytes)
        let parent: MemberGroup
        if let joined = Membership.current?.group { parent = joined } else { parent = try MemberGroup(creating: whole) }
        let workload: MemberGroup = parent.child("workload")
        for group in [parent.child("agent"), workload] { try makeFolder(group.path, mode: 0o755) }
        try parent.child("agent").enter()
        try parent.handDownControllers()
        try workload.limit(to: member)
        if let processes { try workload.set("pids.max", "\(processes)") }
    }

    func child(_ name: String) -> MemberGroup { MemberGroup(path: "\(path)/\(name)") }

    var isFrozen: Bool { read("cgroup.freeze").trimmed == "1" }

    /// Whether it hands its controllers down and so takes no process, as under a nested container engine.
    var isDivided: Bool { !read("cgroup.subtree_control").trimmed.isEmpty }

    private func limit(to member: GuestMember) throws(SystemError) {
        try set("memory.max", "\(member.memory.bytes)")
        try set("cpu.max", "\(member.milliCPUs * 100) 100000")
    }

    private func handDownControllers() throws(SystemError) {
        let names = read("cgroup.controllers").trimmed[...].parts(32)
        try set("cgroup.subtree_control", names.map { "+\($0)" }.joined(separator: " "))
    }

    var children: [MemberGroup] {
        ((try? listFolder(path)) ?? []).map { MemberGroup(path: "\(path)/\($0)") }
            .filter { fileExists("\($0.path)/cgroup.procs") }
    }

    /// Those of this group alone, in the order in which they entered it.
    var ownProcesses: [Int32] { read("cgroup.procs")[...].parts(10).compactMap { Int32($0) }.filter { $0 > 0 } }

    var processes: [Int32] { ownProcesses + children.flatMap(\.processes) }

    /// Empty if the group is gone.
    func read(_ file: String) -> String { (try? readText("\(path)/\(file)")) ?? "" }

    /// A value of a file with a key and a number on each line; 0 if it is missing.
    func number(_ key: Substring, in file: String) -> Int64 {
        read(file)[...].parts(10).map { $0.parts(32) }.first { $0.first == key }?.last.flatMap { Int64($0) } ?? 0
    }

    func set(_ file: String, _ value: String) throws(SystemError) { try writeSetting("\(path)/\(file)", value) }

    /// Moves the calling process here.
    func enter() throws(SystemError) { try set("cgroup.procs", "0") }

    /// Moves another group's processes here, also those that they start meanwhile.
    func takeProcesses(of other: MemberGroup) throws(SystemError) {
        for _ in 0..<64 {
            // The kernel's threads have no executable.
            let left = other.ownProcesses.filter { (try? linkTarget("/proc/\($0)/exe")) != nil }
            if left.isEmpty { return }
            for process in left.sorted() {
                do throws(SystemError) { try set("cgroup.procs", "\(process)") } catch {
                    guard error.isErrno(ESRCH) else { throw error }
                }
            }
        }
        throw SystemError("move", "processes that start faster than they can be moved", errno: ETIMEDOUT)
    }

    /// Blocks until `cgroup.events` has a value, or the group is gone. The host has the deadline.
    func wait(until key: Substring, is value: Int64) throws(SystemError) {
        guard let events = try? openFile("\(path)/cgroup.events", .readOnly) else { return }
        while true {
            // A read arms the notification.
            var byte: UInt8 = 0
            guard pread(events.raw, &byte, 1, 0) == 1, number(key, in: "cgroup.events") != value else { return }
            var change = pollfd(fd: events.raw, events: Int16(POLLPRI), revents: 0)
            // The removal of a group wakes nobody.
            try check("poll", path) { poll(&change, 1, 5000) }
        }
    }

    /// Replaces the kernel's memory figures by the member's.
    func narrow(_ usage: inout GuestUsage) {
        guard let limit = Int64(read("memory.max").trimmed),
            let charged = Int64(read("memory.current").trimmed)
        else { return }
        let cached = number("file", in: "memory.stat") - number("shmem", in: "memory.stat")
        usage.memory = ByteCount(limit)
        usage.available = ByteCount(min(max(limit - charged + cached, 0), limit))
        usage.cached = cached
    }

    /// Drops the page cache of a group without processes, which would otherwise stay in the VM for good.
    func dropCache() { try? set("memory.max", "0") }

    /// Removes it and its descendants, as far as they are empty.
    func remove() {
        for child in children { child.remove() }
        _ = rmdir(path)
    }
}

/// Writes a value to a file of the kernel.
func writeSetting(_ path: String, _ value: String) throws(SystemError) {
    let file = try openFile(path, .writeOnly)
    let bytes = Array(value.utf8)
    try check("write", path) { write(file.raw, bytes, bytes.count) }
}
