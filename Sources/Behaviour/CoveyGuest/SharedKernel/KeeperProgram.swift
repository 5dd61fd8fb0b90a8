internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Carries out the ``KeeperCommand`` on its standard input, and writes the reason for a failure to standard error.
enum KeeperProgram {
    static func main() -> Int32 {
        do {
            var bytes: [UInt8] = []
            while let part = try readSome(STDIN_FILENO), !part.isEmpty { bytes += part }
            try run(KeeperCommand(bytes))
            return 0
        } catch {
            let reason = Array("\(error)".utf8)
            _ = write(STDERR_FILENO, reason, reason.count)
            return 1
        }
    }

    private static func run(_ command: KeeperCommand) throws {
        switch command {
        case .scan(let slots):
            for slot in slots {
                _ = try MachineBoot.awaitThing("the bridge in slot \(slot)") {
                    DeviceBridge(slot: slot).map { _ in "" }
                }
                try DeviceBridge(slot: slot)?.scan()
            }
        case .start(let member): try MemberStart(member: member).run()
        case .wait(let name): try MemberGroup(name).wait(until: "populated", is: 0)
        case .kill(let name): try end(MemberGroup(name))
        case .freeze(let name, let isFrozen):
            let group = MemberGroup(name)
            guard fileExists(group.path) else { return }
            try group.set("cgroup.freeze", isFrozen ? "1" : "0")
            try group.wait(until: "frozen", is: isFrozen ? 1 : 0)
        case .connect(let name, let interfaces):
            guard let process = MemberGroup(name).processes.min() else { throw SystemError("find", name, errno: ESRCH) }
            try MemberStart.move(interfaces, from: RouteSocket(), to: process)
        case .release(let disks, let interfaces, let places):
            for serial in disks { try release(disk: serial) }
            for link in try RouteSocket().links() where link.isDevice && link.mac.map(interfaces.contains) == true {
                try unbind("/sys/class/net/\(link.name)/device")
            }
            for place in places { try DeviceBridge(slot: place.slot)?.remove(device: place.number) }
        case .end(let slots):
            _ = kill(getppid(), SIGKILL)
            for slot in slots { try DeviceBridge(slot: slot)?.turnOff() }
        case .measureLeftover: try writeAll(STDOUT_FILENO, Array("\(MemberGroup.leftover)".utf8))
        }
    }

    private static func end(_ group: MemberGroup) throws {
        guard fileExists(group.path) else { return }
        try group.set("cgroup.freeze", "0")
        while group.number("populated", in: "cgroup.events") != 0 {
            for process in group.processes { _ = kill(process, process == 1 ? Membership.killSignal : SIGKILL) }
            // A process may have forked since it was listed. The host has the deadline.
            usleep(20_000)
        }
        group.dropCache()
        group.remove()
    }

    private static func release(disk serial: String) throws {
        try MemoryVolume(serial: serial).remove()
        guard let disk = MachineDisks.disk(serial) else { return }
        // The last unmount may still be under way. A loop device can hold a file system for good, which is then only synced.
        let unmounted = try? MachineBoot.awaitThing(disk) {
            let descriptor = open("/dev/\(disk)", O_RDONLY | O_EXCL | O_CLOEXEC)
            return descriptor >= 0 && close(descriptor) == 0 ? disk : nil
        }
        if unmounted == nil { sync() }
        try unbind("/sys/block/\(disk)/device")
    }

    private static func unbind(_ device: String) throws {
        guard let name = try linkTarget(device)[...].parts(47).last else { return }
        try writeSetting("\(device)/driver/unbind", String(name))
    }
}
