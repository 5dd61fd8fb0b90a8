internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Follows the kernel's log for processes that were killed because the VM ran out of memory.
final class OOMWatch {
    /// A process that the OOM killer chose.
    struct Victim: Equatable {
        var pid: Int32
        var name: String
    }

    /// A command that fails this soon after another process was killed, such as a shell after its child, reports it.
    private static let aftermath = Duration.seconds(5)

    private let memory: ByteCount
    /// How many kills in a shared kernel were this member's.
    private var counted: Int64 = 0
    private let log: FileDescriptor
    private let tell: (GuestEvent) -> Void
    private var kills: [(victim: Victim, time: ContinuousClock.Instant)] = []

    init(memory: ByteCount, loop: EventLoop, tell: @escaping (GuestEvent) -> Void) throws(SystemError) {
        log = try openFile("/dev/kmsg", [.readOnly, .nonBlocking])
        self.memory = memory
        self.tell = tell
        _ = lseek(log.raw, 0, SEEK_END)
        try loop.add(log.raw, .readable) { [weak self] _ in self?.readLog() }
    }

    /// Tells the host of the last kill, if there was one.
    func report() {
        if let last = kills.last { tell(.outOfMemory(message(last.victim))) }
    }

    /// The exit of a process, with its cause if that was a lack of memory.
    func explain(_ exit: GuestExit, of pid: Int32, startedAt start: ContinuousClock.Instant) -> GuestExit {
        guard exit.code != 0 else { return exit }
        readLog()
        let since = max(start, ContinuousClock.now - OOMWatch.aftermath)
        let own = kills.last { $0.victim.pid == pid && $0.time >= start }
        guard let cause = own ?? kills.last(where: { $0.time >= since }) else { return exit }
        return .outOfMemory(code: exit.code, message: message(cause.victim))
    }

    private func message(_ victim: Victim) -> String {
        "out of memory: the kernel killed \(victim.name); the VM has \(memory), give it more with --memory"
    }

    private func readLog() {
        // Each read returns one record. The bound keeps a flood of them from starving the agent.
        for _ in 0..<4096 {
            do throws(SystemError) {
                guard let record = try readSome(log.raw, limit: 8192), !record.isEmpty else { return }
                guard let victim = ownVictim(in: record) else { continue }
                if kills.count == 64 { kills.removeFirst() }
                kills.append((victim, .now))
                report()
            } catch {
                // EPIPE says that records were overwritten; the next read continues after them.
                guard error.isErrno(EPIPE) else { return }
            }
        }
    }

    /// The log of a shared kernel has the victims of all members, and each member's cgroup counts its own.
    private func ownVictim(in record: [UInt8]) -> Victim? {
        guard let group = MemberGroup.own else {
            return Self.victim(in: record)
        }
        guard let victim = Self.victim(in: record) ?? Self.victim(in: record, cause: "Memory cgroup out of memory"),
            group.number("oom_kill", in: "memory.events") > counted
        else { return nil }
        counted += 1
        return victim
    }

    /// The victim that a record of `/dev/kmsg` names. Kills for a cgroup's own limit are not the VM's lack of memory.
    /// Source: Linux, mm/oom_kill.c.
    static func victim(in record: [UInt8], cause: String = "Out of memory") -> Victim? {
        let prefix = ";\(cause): Killed process ".utf8
        let text = record.drop { $0 != UInt8(ascii: ";") }
        guard text.starts(with: prefix) else { return nil }
        let rest = text.dropFirst(prefix.count)
        guard let open = rest.firstIndex(of: UInt8(ascii: "(")), let close = rest.lastIndex(of: UInt8(ascii: ")")),
            open < close, let pid = Int32(String(decoding: rest[..<open], as: UTF8.self).trimmed)
        else { return nil }
        return Victim(pid: pid, name: String(decoding: rest[(open + 1)..<close], as: UTF8.self))
    }
}
