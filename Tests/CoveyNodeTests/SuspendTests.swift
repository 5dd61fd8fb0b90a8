import CoveyGuestProtocol
import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Testing

@testable import CoveyNode

@Suite(.timeLimit(.minutes(10))) struct SuspendTests {
    private func running(
        _ rig: Rig, _ name: String = "web", _ change: (inout MachineSpec) -> Void = { _ in }
    ) async throws -> MachineID {
        let (machine, created) = try await rig.create(name, change)
        _ = try await rig.wait(created)
        return machine.metadata.id
    }

    private func suspend(_ rig: Rig, _ id: MachineID) async throws -> CoveyModel.Operation {
        try #require(
            try await rig.want(id, .suspendMachine) { spec in
                spec.wanted = .stopped
                spec.suspends = true
                spec.startsCold = false
            })
    }

    private func start(_ rig: Rig, _ id: MachineID, cold: Bool = false) async throws -> CoveyModel.Operation {
        try #require(
            try await rig.want(id, .startMachine) { spec in
                spec.wanted = .running
                spec.suspends = false
                spec.startsCold = cold
                spec.startRequest += 1
            })
    }

    private func boots(_ rig: Rig, _ id: MachineID) -> Int {
        rig.host.ledger.count { event in
            if case .booted(id, _) = event { true } else { false }
        }
    }

    /// Expects that the machine runs with what it had, and that nothing is kept any more.
    private func expectGone(_ rig: Rig, _ id: MachineID, on run: Int64) async throws {
        let machine = try await rig.repositories.machines.get(id)
        #expect(machine.status.phase == .running && machine.status.runGeneration == run)
        #expect(machine.status.suspended == nil && machine.status.lastEnd == nil)
        #expect(!fileExists(rig.layout.suspended(id)) && !fileExists("\(rig.layout.suspended(id)).new"))
        #expect(rig.host.living(id).count == 1 && boots(rig, id) == 1, "\(rig.host.ledger)")
        #expect(rig.host.violations().isEmpty)
    }

    @Test("a suspended machine has no VMM, and goes on where it was, its programs and their output too")
    func suspend() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            #expect(try await rig.wait(suspend(rig, id)).status.state == .succeeded)
            let seen = try await rig.repositories.machines.get(id)
            #expect(seen.status.phase == .stopped && seen.status.lastEnd == .suspended && seen.status.pid == nil)
            #expect(seen.status.isKept && rig.host.living(id).isEmpty && fileExists(rig.layout.suspended(id)))
            // Over a daemon's restart, too.
            await rig.kill()
            try rig.start()
            #expect(try await rig.wait(start(rig, id)).status.state == .succeeded)
            try await expectGone(rig, id, on: 2)
            rig.host.finishProgram("vm-\(id)-2", .exited(7))
            let ended = try await rig.wait(id, "its program's end") { $0?.status.phase == .stopped }
            #expect(ended?.status.exitCode == 7 && ended?.status.lastEnd == .programExited)
        }
    }

    @Test(
        "a daemon killed at any step of a suspend leaves a machine that is suspended, once",
        arguments: [
            "suspend.begun", "suspend.written", "suspend.kept", "suspend.recorded", "stop.recorded", "end.recorded",
            "clean.destroyed", "clean.files", "end.cleaned",
        ])
    func suspendKilled(point: String) async throws {
        try await Rig.with { rig in
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: point) { died.finish() })
            let id = try await running(rig)
            _ = try await suspend(rig, id)
            try await deaths.end()
            await rig.kill()
            try rig.start()
            let seen = try await rig.wait(id, "suspended") { $0?.status.phase == .stopped }
            #expect(seen?.status.isKept == true && seen?.status.lastEnd == .suspended, "\(seen?.status as Any)")
            #expect(rig.host.living(id).isEmpty)
            _ = try await rig.wait(start(rig, id))
            try await expectGone(rig, id, on: 2)
        }
    }

    @Test(
        "a daemon killed at any step of the start loses nothing of what was kept",
        arguments: [
            "start.image", "start.disk", "start.intent", "start.network", "start.folders", "start.launched",
            "start.handle", "start.recorded", "start.resumed",
        ])
    func startKilled(point: String) async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            _ = try await rig.wait(suspend(rig, id))
            await rig.kill()
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: point) { died.finish() })
            _ = try await start(rig, id)
            try await deaths.end()
            await rig.kill()
            try rig.start()
            let seen = try await rig.wait(id, "running") {
                $0?.status.phase == .running && $0?.status.suspended == nil
            }
            try await expectGone(rig, id, on: seen?.status.runGeneration ?? 0)
        }
    }

    @Test("a machine whose memory cannot be written goes on, and whoever asked is told why")
    func failing() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            rig.host.fail("save", times: 1, with: CoveyError(.failure, "no space left"))
            let ended = try await rig.wait(suspend(rig, id))
            #expect(ended.status.state == .failed && ended.status.error?.message == "no space left")
            let seen = try await rig.wait(id, "running") { $0?.spec.wanted == .running && $0?.spec.suspends == false }
            #expect(seen?.status.phase == .running && rig.host.processes["vm-\(id)-1"]?.cpusRun == true)
            try await expectGone(rig, id, on: 1)
            // And can be tried again.
            #expect(try await rig.wait(suspend(rig, id)).status.state == .succeeded)
        }
    }

    @Test("a paused VM that cannot be suspended stays paused, and can be resumed")
    func failingPaused() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            _ = try await rig.repositories.machines.updateSpec(id) { $0.wanted = .paused }
            try await rig.wait(id, "paused") { $0?.status.phase == .paused }
            rig.host.fail("save", times: 1, with: CoveyError(.failure, "cannot be flushed"))
            #expect(try await rig.wait(suspend(rig, id)).status.error?.message == "cannot be flushed")
            let seen = try await rig.wait(id, "no longer suspending") { $0?.spec.suspends == false }
            #expect(seen?.spec.wanted == .paused && seen?.status.phase == .paused)
            #expect(rig.host.processes["vm-\(id)-1"]?.cpusRun == false)
            _ = try await rig.repositories.machines.updateSpec(id) { $0.wanted = .running }
            try await rig.wait(id, "running") { $0?.status.phase == .running }
            #expect(rig.host.guestIsHeld("vm-\(id)-1") == false)
        }
    }

    @Test("a machine whose memory cannot be written goes on also where the attempt has ended its guest's channel")
    func channelLost() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            rig.host.fail("save", times: 1, with: CoveyError(.failure, "no space left"))
            rig.host.fail("goOn", with: CoveyError(.unavailable, "the guest's channel was closed"))
            #expect(try await rig.wait(suspend(rig, id)).status.error?.message == "no space left")
            try await rig.wait(id, "running") { $0?.spec.wanted == .running && $0?.spec.suspends == false }
            rig.host.fail("goOn", with: nil)
            try await rig.eventually("its programs go on") { rig.host.guestIsHeld("vm-\(id)-1") == false }
            try await expectGone(rig, id, on: 1)
        }
    }

    @Test("a machine with a folder of the host is not suspended, and goes on")
    func shared() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig) {
                $0.shares = [SharedFolder(tag: "a", hostPath: "/srv", path: "/srv", uid: 1, gid: 1)]
            }
            let ended = try await rig.wait(suspend(rig, id))
            #expect(ended.status.state == .failed && ended.status.error?.code == .unsupported)
            #expect(try await rig.repositories.machines.get(id).status.phase == .running)
        }
    }

    @Test("what was kept and has changed since is not gone on with; a cold start boots, and drops it")
    func damaged() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            _ = try await rig.wait(suspend(rig, id))
            try writeFileAtomically("\(rig.layout.suspended(id))/state", Array("something else".utf8))
            let refused = try await rig.wait(start(rig, id))
            #expect(refused.status.state == .failed && refused.status.error?.code == .corrupt)
            #expect(refused.status.error?.remedy?.contains("covey vm start --cold web") == true)
            #expect(fileExists(rig.layout.suspended(id)) && rig.host.living(id).isEmpty)
            #expect(try await rig.wait(start(rig, id, cold: true)).status.state == .succeeded)
            let seen = try await rig.repositories.machines.get(id)
            #expect(seen.status.phase == .running && seen.status.suspended == nil && boots(rig, id) == 2)
            #expect(!fileExists(rig.layout.suspended(id)))
        }
    }

    @Test(
        "a host that goes down suspends what wants it, and stops in order what cannot be suspended",
        arguments: [false, true])
    func hostDown(fails: Bool) async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig) { $0.onHostShutdown = .suspend }
            if fails { rig.host.fail("save", with: CoveyError(.failure, "no space left")) }
            let hold = HostHold(boot: rig.host.bootID, grace: .seconds(60))
            _ = try await rig.repositories.machines.updateSpec(id) { $0.hold = hold }
            let down = try await rig.wait(id, "down") { $0?.status.phase == .stopped }
            #expect(down?.status.lastEnd == .hostDown && down?.status.isKept == !fails)
            rig.host.fail("save", with: nil)
            _ = try await rig.repositories.machines.updateSpec(id) { $0.hold = nil }
            try await rig.wait(id, "back") { $0?.status.phase == .running && $0?.status.runGeneration == 2 }
            #expect(boots(rig, id) == (fails ? 2 : 1) && rig.host.violations().isEmpty)
        }
    }

    @Test("a host that goes down leaves a third of its time to a stop in order, however slow a suspend is")
    func hostTime() async throws {
        try await Rig.with { rig in
            var machine = try await rig.create("web").machine
            #expect(machine.saveLimit > .seconds(30))
            machine.spec.hold = HostHold(boot: "this", grace: .seconds(75))
            #expect(machine.saveLimit == .seconds(25))
        }
    }

    @Test("a suspend that is taken back when the memory is kept already lets the machine go on, also one with --rm")
    func takenBack() async throws {
        try await Rig.with { rig in
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: "suspend.recorded") { died.finish() })
            let id = try await running(rig) { $0.removeWhenStopped = true }
            let operation = try await suspend(rig, id)
            try await deaths.end()
            await rig.kill()
            _ = try await rig.repositories.operations.requestCancel(operation.metadata.id)
            try rig.start()
            #expect(try await rig.wait(operation).status.state == .cancelled)
            try await rig.wait(id, "running again") {
                $0 == nil || $0?.status.phase == .running && $0?.status.runGeneration == 2
            }
            try await expectGone(rig, id, on: 2)
        }
    }

    @Test("a start that fails when the VMM has the memory already is finished with that VMM")
    func handedOver() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            _ = try await rig.wait(suspend(rig, id))
            await rig.kill()
            let agent = try rig.start(faults: failOnce(at: "start.recorded"))
            _ = try await start(rig, id)
            try await rig.eventually("it runs") {
                agent.lookAtAll()
                return try await rig.repositories.machines.get(id).status.phase == .running
            }
            try await expectGone(rig, id, on: 2)
        }
    }

    @Test("one that is deleted when it has stopped is not while it is suspended; a kill ends a suspend; rm removes all")
    func ends() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig) { $0.removeWhenStopped = true }
            _ = try await rig.wait(suspend(rig, id))
            await rig.kill()
            try rig.start()
            #expect(try await rig.wait(start(rig, id)).status.state == .succeeded)
            _ = try await rig.wait(suspend(rig, id))
            _ = try await rig.repositories.machines.updateSpec(id) { $0.markDeleted(because: .requested) }
            try await rig.wait(id, "gone") { $0 == nil }
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test("a machine that has another address now does not go on with what it knew; a clone of it has to wait")
    func otherNetwork() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            _ = try await rig.wait(suspend(rig, id))
            let seen = try await rig.repositories.machines.get(id)
            #expect(throws: CoveyError.self) { try MachineClone.check(seen) }
            let record = "\(rig.layout.suspended(id))/run.json"
            let other = try readText(record).replacing(/"mac" : "[^"]*"/, with: "\"mac\" : \"02:00:00:00:00:01\"")
            try writeFileAtomically(record, Array(other.utf8))
            let refused = try await rig.wait(start(rig, id))
            #expect(refused.status.state == .failed && refused.status.error?.code == .conflict)
            #expect(rig.host.living(id).isEmpty && fileExists(rig.layout.suspended(id)))
        }
    }
}
