import CoveyModel
import Testing

@Suite("The choice of a driver") struct DriverChoiceTests {
    private func automatic(_ change: (inout MachineSpec) -> Void = { _ in }) -> MachineSpec {
        var spec = MachineSpec(image: "busybox")
        spec.setDriver(.auto)
        change(&spec)
        spec.selectDriver(hostObstacle: nil)
        return spec
    }

    @Test("auto takes Firecracker unless the spec needs what it lacks")
    func specs() {
        #expect(automatic().driver == .firecracker)
        let others = [
            automatic { $0.shares = [SharedFolder(hostPath: "/a", path: "/a")] }, automatic { $0.accel = .tcg },
            automatic { $0.cpus = 33 },
            automatic { $0.volumes = (1...14).map { VolumeMount(volume: "v\($0)", path: "/v\($0)") } },
        ]
        #expect(others.allSatisfy { $0.driver == .qemu && $0.driverChoice == .auto })
        #expect(Set(others.compactMap { $0.driverSelection?.reason }).count == others.count)
    }

    @Test("a VM leaves Firecracker when its node loses that, stays on QEMU, and keeps a driver that was named")
    func laterBoots() {
        var spec = automatic()
        spec.selectDriver(hostObstacle: "/dev/kvm does not exist")
        spec.selectDriver(hostObstacle: nil)
        #expect(spec.driver == .qemu && spec.driverSelection?.reason == "/dev/kvm does not exist")
        spec.setDriver(.firecracker)
        spec.selectDriver(hostObstacle: "/dev/kvm does not exist")
        #expect(spec.driver == .firecracker && spec.driverSelection == nil)
    }

    @Test("only a VM without a run or saved memory changes its driver")
    func change() throws {
        let now = Timestamp(milliseconds: 0)
        let metadata = Metadata(id: MachineID(high: 1, low: 1), name: "web", tenant: "default", createdAt: now)
        var old = VirtualMachine(metadata: metadata, spec: automatic(), status: MachineStatus())
        var new = old
        var change = MachineChange()
        change.driver = .qemu
        try change.apply(to: &new, volumes: 12)
        func moments() -> [ChangeMoment] { MachineChangePlan(from: old, to: new, live: []).fields.map(\.applies) }
        old.status.phase = .running
        #expect(moments() == [.refused])
        old.status.phase = .stopped
        #expect(moments() == [.nextStart])
        old.status.suspended = SuspendedRun(runGeneration: 1, at: now, size: ByteCount(1))
        #expect(moments() == [.refused])
    }
}
