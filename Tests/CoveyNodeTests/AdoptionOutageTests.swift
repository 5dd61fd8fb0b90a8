import CoveyGuestProtocol
import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveyTesting
import CoveyVMM
import Synchronization
import Testing

/// A driver that calls `adopted` after each adoption.
private struct ObservedDriver: VMMDriver {
    let base: SimulatedDriver
    let adopted: @Sendable () -> Void

    var name: DriverName { base.name }
    func fingerprint() async -> DriverFacts { await base.fingerprint() }
    func accelerator(_ wanted: Accelerator) async throws -> Accelerator { try await base.accelerator(wanted) }
    func launch(_ plan: LaunchPlan) async throws -> any RunningVMM { try await base.launch(plan) }
    func destroy(_ handle: MachineHandle) async throws { try await base.destroy(handle) }
    func adopt(_ handle: MachineHandle) async throws -> any RunningVMM {
        defer { adopted() }
        return try await base.adopt(handle)
    }
}

@Suite(.timeLimit(.minutes(10))) struct AdoptionOutageTests {
    private static func exec(_ agent: NodeAgent, _ id: MachineID) async throws -> ExecChannel {
        try await agent.exec(
            id, GuestExecRequest(id: "e", program: Program(arguments: ["exit", "3"]), overflow: .block))
    }

    @Test("a store outage at any step of an adoption leaves the VM running and usable", arguments: 0..<8)
    func outage(step: Int) async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, made) = try await rig.create("web")
            let id = machine.metadata.id
            _ = try await rig.wait(made)
            await rig.kill()
            // The adoption waits until the rest of the agent has started, so that the fault hits the worker.
            let process = try #require(rig.host.living(id).first).plan.processName
            rig.host.freeze(process)
            let calls = Mutex(0)
            let driver = ObservedDriver(base: SimulatedDriver(rig.host)) {
                guard rig.host.processes[process]?.frozen == false else { return }
                rig.store.setFaults { _ in
                    calls.withLock { calls in
                        calls += 1
                        return calls == step + 1 ? .unavailable : nil
                    }
                }
            }
            let agent = try rig.start(drivers: [driver])
            try await rig.wait(id, "unknown") { $0?.status.phase == .unknown }
            rig.host.freeze(process, false)
            try await rig.eventually("the outage") {
                agent.lookAtAll()
                return calls.withLock { $0 } > step
            }
            agent.lookAtAll()
            try await rig.wait(id, "running") { $0?.status.phase == .running }
            let channel = try await Self.exec(agent, id)
            try await rig.eventually("the exit code") { channel.exitCode == 3 }
            #expect(try await rig.repositories.machines.get(id).status.runGeneration == 1)
        }
    }

    @Test("an exec that comes before the agent has listed its VMs waits; one for an unknown VM does not")
    func earlyExec() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, made) = try await rig.create("web")
            _ = try await rig.wait(made)
            await rig.kill()
            let agent = try rig.start()
            let channel = try await Self.exec(agent, machine.metadata.id)
            try await rig.eventually("the exit code") { channel.exitCode == 3 }
            let error = await #expect(throws: CoveyError.self) {
                _ = try await Self.exec(agent, Rig.ids.next(VirtualMachine.self))
            }
            #expect(error?.code == .notFound)
        }
    }
}
