import CoveyGuardProtocol
import CoveyModel
import CoveySystem
import Testing

/// The guard runs inside a VM here, so that the device is that VM's.
extension LongAvailabilityTests {
    @Test(
        "a machine outlives the timeout while its guard runs or is replaced, and is reset once that is frozen",
        .sharedHost)
    func frozenGuard() async throws {
        let host = try await TestHost.current()
        let (name, seconds) = ("watched", Int32(15))
        try await host.succeed("vm", "create", "--name", name, "busybox")
        let boot = try await host.succeed("exec", name, "cat", "/proc/sys/kernel/random/boot_id").lines.joined()
        var fence = FenceDeadline()
        for change in [FenceChange.extend(epoch: "1", until: .seconds(86400)), .cover("ha")] {
            _ = fence.apply(change) { _ in false }
        }
        fence.watchdog = FenceWatchdog(path: "/dev/watchdog", seconds: seconds)
        // The state that an earlier guard with an HA VM would have left.
        var state = FieldWriter(head: Array("cvgs".utf8))
        state.append(UInt16(1))
        state.put(5) { fence.write(to: &$0) }
        state.put(6, boot)
        let file = "\(host.folder)/watched.state"
        try writeFileAtomically(file, state.bytes)
        try await host.succeed("cp", file, "\(name):/guard.state")
        let program = "\(try await Programs.shared().folder)/covey-guard"
        try await host.succeed("cp", program, "\(name):/covey-guard")
        let start = """
            modprobe softdog
            grep -q cgroup2 /proc/mounts || mount -t cgroup2 none /sys/fs/cgroup
            exec /covey-guard --root-run /run/guard --instance 0000abcd --state /guard.state
            """
        try await host.succeed("exec", "-d", name, "sh", "-ec", start)
        try await eventually("the guard has the device", within: .seconds(120)) {
            try await host.run("exec", name, "sh", "-c", "ls -l /proc/$(pidof covey-guard)/fd").text.contains(
                "watchdog")
        }
        let outlive = "kill -HUP $(pidof covey-guard); sleep \(2 * seconds); cat /proc/sys/kernel/random/boot_id"
        #expect(try await host.succeed("exec", name, "sh", "-ec", outlive, limit: .seconds(300)).lines == [boot])
        let before = try await host.inspect(name).status
        try await host.succeed("exec", name, "sh", "-c", "kill -STOP $(pidof covey-guard)")
        try await eventually("the watchdog has reset the VM", within: .seconds(240)) {
            try await host.inspect(name).status.pid != before.pid
        }
        try await host.succeed("rm", "-f", name)
    }
}
