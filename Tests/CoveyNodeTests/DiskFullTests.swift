import CoveyGuestProtocol
import CoveyModel
import CoveyRepositories
import CoveyTesting
import CoveyVMM
import Synchronization
import Testing

@testable import CoveyNode

@Suite(.timeLimit(.minutes(10))) struct DiskFullTests {
    @Test("running VMs name a full disk; one that it has paused refuses execs, and resumes only when there is space")
    func stalled() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            let free = Mutex(ByteCount.gibibytes(1))
            let agent = try rig.start(clock: time.node, diskLeft: { free.withLock { $0 } })
            @Sendable func tick(_ id: MachineID, _ what: String, _ holds: @escaping @Sendable (MachineStatus) -> Bool)
                async throws
            {
                try await rig.eventually(what) {
                    time.clock.advance(by: .milliseconds(200))
                    return holds(try await rig.repositories.machines.get(id).status)
                }
            }
            let (writer, idle) = (
                try await rig.create("writer").machine.metadata.id, try await rig.create("idle").machine.metadata.id
            )
            for id in [writer, idle] { try await tick(id, "it is ready") { $0.condition("Ready")?.state == .yes } }

            free.withLock { $0 = ByteCount(0) }
            try await tick(idle, "it is told") { $0.condition(.diskFull)?.reason == "NoSpace" }
            let run = try #require(agent.worker(writer)?.vm.run)
            run.post(VMMEvent.diskFull)
            try await (run.vmm as? any PausableVMM)?.pause()
            try await tick(writer, "it is stalled") { $0.isStalled && run.state.isPaused }
            let later = time.clock.now.offset + .seconds(30)
            try await tick(writer, "time passes") { _ in time.clock.now.offset > later }
            #expect(rig.host.living(writer).first?.cpusRun == false)
            let refusal = await #expect(throws: CoveyError.self) {
                _ = try await agent.exec(writer, GuestExecRequest(id: "x", program: Program(arguments: ["say"])))
            }
            #expect(refusal?.code == .exhausted && refusal?.remedy == CoveyError.diskFullRemedy)
            let events = try await rig.repositories.events.list(.standard).items
            #expect(events.contains { $0.message.contains("disk is full; the VM is paused") })

            free.withLock { $0 = .gibibytes(1) }
            for id in [writer, idle] {
                try await tick(id, "it has recovered") {
                    $0.condition(.diskFull) == nil && $0.condition("Ready")?.state == .yes
                }
                #expect(rig.host.living(id).map(\.cpusRun) == [true])
            }
        }
    }
}
