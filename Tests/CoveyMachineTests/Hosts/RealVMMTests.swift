import Testing

/// What only KVM and the VMMs themselves can show: `./test --real-vmm` alone runs it, and there a missing one fails.
@Suite("Machines on every VMM, with KVM", .tags(.machine), .serialized, .host("disk:\n  strategy: copy\n"))
struct RealVMMTests {
    @Test(
        "a machine boots, runs programs and outlives its daemon, and each of its ends is told",
        arguments: [
            ("qemu", "qemu-system-x86_64"), ("firecracker", "firecracker"), ("cloud-hypervisor", "cloud-hypervisor"),
        ])
    func life(driver: String, program: String) async throws {
        let host = try await TestHost.current()
        try await host.succeed(
            "vm", "create", "--name", driver, "--driver", driver, "--accel", "kvm", "--disk", "100M", "busybox")
        let machine = try await host.ready(driver)
        let vmm = try HostProcess.all().filter { $0.pid == machine.status.pid }
        #expect(vmm.map(\.program) == [program])
        let boot = try await host.bootID(driver)
        try await host.killDaemon()
        try await host.start()
        #expect(try await host.bootID(driver) == boot)

        _ = try await host.run("exec", driver, "--", "reboot")
        try await host.ready(driver, generation: 2)
        #expect(try await host.bootID(driver) != boot)
        _ = try await host.run("exec", driver, "--", "poweroff")
        #expect(try await host.phase(driver, "stopped").status.lastEnd == "poweredOff")
        try await host.succeed("vm", "start", driver)
        try await host.ready(driver, generation: 3)
        try await host.succeed("vm", "stop", driver)
        #expect(try await host.phase(driver, "stopped").status.lastEnd == "stopped")
        try await host.succeed("vm", "rm", driver)
    }
}
