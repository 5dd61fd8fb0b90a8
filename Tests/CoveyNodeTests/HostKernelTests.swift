import CoveyModel
import CoveyRepositories
import CoveyTesting
import CoveyVMM
import Testing

@testable import CoveyNode

/// The simulated driver on a host that has KVM.
struct SimulatedKVMDriver: VMMDriver {
    private let base: SimulatedDriver

    init(_ rig: Rig) { base = SimulatedDriver(rig.host) }

    var name: DriverName { base.name }
    func fingerprint() async -> DriverFacts { await base.fingerprint() }
    func accelerator(_ wanted: Accelerator) async throws -> Accelerator { wanted == .tcg ? .tcg : .kvm }
    func launch(_ plan: LaunchPlan) async throws -> any RunningVMM { try await base.launch(plan) }
    func adopt(_ handle: MachineHandle) async throws -> any RunningVMM { try await base.adopt(handle) }
    func destroy(_ handle: MachineHandle) async throws { try await base.destroy(handle) }
}

@Suite(.timeLimit(.minutes(10))) struct HostKernelTests {
    private static let warning =
        "the memory was saved on host kernel 6.1.0 and restored on 6.12.0; restart the VM if it misbehaves"

    private func warning(_ rig: Rig, _ id: MachineID) async throws -> String? {
        try await rig.repositories.machines.get(id).status.condition(.hostKernelChanged)?.message
    }

    private func restartAgent(_ rig: Rig, kernel: String?) async throws {
        await rig.kill()
        var settings = NodeSettings()
        settings.hostKernel = kernel
        try rig.start(settings: settings, drivers: [SimulatedKVMDriver(rig)])
    }

    private func suspendAndResume(_ rig: Rig, _ id: MachineID, on kernel: String) async throws {
        let suspend = try await rig.want(id, .suspendMachine) { spec in
            spec.wanted = .stopped
            spec.suspends = true
        }
        #expect(try await rig.wait(try #require(suspend)).status.state == .succeeded)
        try await restartAgent(rig, kernel: kernel)
        let resume = try await rig.want(id, .startMachine) { spec in
            spec.wanted = .running
            spec.suspends = false
            spec.startRequest += 1
        }
        #expect(try await rig.wait(try #require(resume)).status.state == .succeeded)
    }

    @Test(
        "a resume on another host kernel succeeds, with a warning under KVM if the old kernel is known",
        arguments: [(.kvm, "6.1.0", true), (.kvm, "6.1\n.0", true), (.tcg, "6.1.0", false), (.kvm, nil, false)]
            as [(Accelerator, String?, Bool)])
    func resume(accelerator: Accelerator, oldKernel: String?, warns: Bool) async throws {
        try await Rig.with { rig in
            try await restartAgent(rig, kernel: oldKernel)
            let (machine, created) = try await rig.create("web") { $0.accel = accelerator }
            _ = try await rig.wait(created)
            let id = machine.metadata.id
            try await suspendAndResume(rig, id, on: "6.12.0")
            #expect(try await warning(rig, id) == (warns ? Self.warning : nil))
            try await suspendAndResume(rig, id, on: "6.12.0")
            #expect(try await warning(rig, id) == nil)
        }
    }

    @Test(
        "a migration to another host kernel warns, and records the new kernel",
        arguments: [MigrationMode.live, .suspend])
    func migration(mode: MigrationMode) async throws {
        try await Pair.with(kvmKernels: (a: "6.1.0", b: "6.12.0")) { pair in
            #expect(try await pair.a.wait(pair.migrate(to: pair.b, mode)).status.state == .succeeded)
            try await pair.expectIntact(on: pair.b)
            #expect(try await warning(pair.a, pair.id) == Self.warning)
            #expect(try RunRecord.read(pair.b.layout.runRecord(pair.id))?.hostKernel == "6.12.0")
        }
    }
}
