import CoveyGuestProtocol
import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveyTesting
import CoveyVMM
import Testing

@Suite(.timeLimit(.minutes(10))) struct PauseTests {
    private func paused(_ rig: Rig, _ name: String) async throws -> MachineID {
        let (machine, created) = try await rig.create(name)
        _ = try await rig.wait(created)
        let operation = try await rig.want(machine.metadata.id, .pauseMachine) { $0.wanted = .paused }
        #expect(try await rig.wait(try #require(operation)).status.state == .succeeded)
        return machine.metadata.id
    }

    private func cpusRun(_ rig: Rig, _ id: MachineID, generation: Int = 1) -> Bool? {
        rig.host.processes["vm-\(id)-\(generation)"]?.cpusRun
    }

    @Test("a paused machine stands still, over a daemon's restart too, and goes on with its clock set")
    func pause() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await paused(rig, "web")
            #expect(try await rig.repositories.machines.get(id).status.phase == .paused)
            #expect(cpusRun(rig, id) == false)
            await rig.kill()
            let agent = try rig.start()
            // Before the agent has seen its machines again, it refuses for other reasons.
            try await rig.eventually("what cannot be answered is refused") {
                do {
                    _ = try await agent.exec(id, GuestExecRequest(id: "x", program: Program(arguments: ["say"])))
                    Issue.record("a paused machine took a program")
                    return true
                } catch let error as CoveyError {
                    return error.code == .conflict && error.remedy == "resume it: covey vm resume web"
                }
            }
            #expect(cpusRun(rig, id) == false)
            let resumed = try await rig.want(id, .resumeMachine) { $0.wanted = .running }
            #expect(try await rig.wait(try #require(resumed)).status.state == .succeeded)
            #expect(cpusRun(rig, id) == true)
            _ = try await rig.host.wait { $0["vm-\(id)-1"]?.clockIsSet == true ? true : nil }
            let seen = try await rig.repositories.machines.get(id)
            #expect(seen.status.phase == .running && seen.status.runGeneration == 1)
            let reasons = try await rig.repositories.events.list(.standard).items.map(\.reason)
            #expect(reasons.contains(.paused) && reasons.contains(.resumed))
        }
    }

    @Test("a pause that a daemon did not live to carry out, or to store, is the next one's")
    func interrupted() async throws {
        try await Rig.with { rig in
            try rig.start(faults: dying(at: "pause.stopped"))
            let (machine, created) = try await rig.create("web")
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            try await rig.want(id, .pauseMachine) { $0.wanted = .paused }
            _ = try await rig.host.wait { $0["vm-\(id)-1"]?.cpusRun == false ? true : nil }
            await rig.kill()
            #expect(try await rig.repositories.machines.get(id).status.phase == .running)
            try rig.start()
            try await rig.wait(id, "paused") { $0?.status.phase == .paused }
            await rig.kill()
            try await rig.want(id, .resumeMachine) { $0.wanted = .running }
            try rig.start()
            try await rig.wait(id, "running") { $0?.status.phase == .running }
            #expect(cpusRun(rig, id) == true)
            #expect(rig.host.violations().isEmpty)
        }
    }

    @Test("a paused machine is stopped, killed, restarted and removed as any other", arguments: 0..<4)
    func ends(_ which: Int) async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await paused(rig, "web")
            switch which {
            case 0: try await rig.want(id, .stopMachine) { $0.wanted = .stopped }
            case 1:
                try await rig.want(id, .killMachine) { spec in
                    spec.wanted = .stopped
                    spec.forceStop = true
                }
            case 2:
                try await rig.want(id, .restartMachine) { spec in
                    spec.wanted = .running
                    spec.restartRequest += 1
                }
                try await rig.wait(id, "second run") {
                    $0?.status.phase == .running && $0?.status.runGeneration == 2
                }
                return
            case _:
                try await rig.want(id, .deleteMachine) { $0.markDeleted(because: .requested) }
                try await rig.wait(id, "gone") { $0 == nil }
                return
            }
            let ended = try await rig.wait(id, "stopped") { $0?.status.phase == .stopped }
            #expect(ended?.status.lastEnd == .stopped)
        }
    }

    @Test("a driver that cannot pause says so, and the machine goes on")
    func unsupported() async throws {
        try await Rig.with { rig in
            try rig.start(drivers: [UnpausableDriver(inner: SimulatedDriver(rig.host))])
            let (machine, created) = try await rig.create("web")
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            for _ in 0..<2 {
                let operation = try await rig.want(id, .pauseMachine) { $0.wanted = .paused }
                let done = try await rig.wait(try #require(operation))
                #expect(done.status.state == .failed && done.status.error?.code == .unsupported)
            }
            let seen = try await rig.repositories.machines.get(id)
            #expect(seen.spec.wanted == .running && seen.status.phase == .running)
            #expect(cpusRun(rig, id) == true)
        }
    }

    @Test("a VMM that does not pause fails the pause with its reason, and the machine goes on")
    func fails() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, created) = try await rig.create("web")
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            rig.host.fail("pause", times: 1, with: CoveyError(.deadline, "the VMM does not answer"))
            let first = try await rig.want(id, .pauseMachine) { $0.wanted = .paused }
            #expect(try await rig.wait(try #require(first)).status.error?.code == .deadline)
            let second = try await rig.want(id, .pauseMachine) { $0.wanted = .paused }
            #expect(try await rig.wait(try #require(second)).status.state == .succeeded)
        }
    }

    @Test("a start that is wanted while the machine stops comes after the stop")
    func startWhileStopping() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, created) = try await rig.create("web", program: ["deaf"]) {
                $0.stopTimeoutMilliseconds = 500
            }
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            try await rig.want(id, .stopMachine) { $0.wanted = .stopped }
            try await rig.wait(id, "stopping") { $0?.status.phase == .stopping }
            try await rig.want(id, .startMachine) { spec in
                spec.wanted = .running
                spec.startRequest += 1
            }
            try await rig.wait(id, "second run") { $0?.status.phase == .running && $0?.status.runGeneration == 2 }
            #expect(rig.host.violations().isEmpty)
        }
    }
}

/// A driver whose machines cannot be paused.
private struct UnpausableDriver: VMMDriver {
    let inner: SimulatedDriver

    var name: DriverName { inner.name }
    func fingerprint() async -> DriverFacts { await inner.fingerprint() }
    func accelerator(_ wanted: Accelerator) async throws -> Accelerator { try await inner.accelerator(wanted) }
    func launch(_ plan: LaunchPlan) async throws -> any RunningVMM {
        UnpausableVMM(inner: try await inner.launch(plan))
    }
    func adopt(_ handle: MachineHandle) async throws -> any RunningVMM {
        UnpausableVMM(inner: try await inner.adopt(handle))
    }
    func destroy(_ handle: MachineHandle) async throws { try await inner.destroy(handle) }
}

private struct UnpausableVMM: RunningVMM {
    let inner: any RunningVMM

    var handle: MachineHandle { inner.handle }
    var events: AsyncStream<VMMEvent> { inner.events }
    func resume() async throws { try await inner.resume() }
    func powerDown() async throws { try await inner.powerDown() }
    func detach() async { await inner.detach() }
}
