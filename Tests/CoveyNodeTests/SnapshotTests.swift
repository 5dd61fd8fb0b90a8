import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveySystem
import CoveyTesting
import CoveyVMM
import Testing

@Suite("Snapshots of machines", .timeLimit(.minutes(10))) struct SnapshotTests {
    private func running(_ rig: Rig, _ change: (inout MachineSpec) -> Void = { _ in }) async throws -> MachineID {
        let (machine, created) = try await rig.create("web", change)
        _ = try await rig.wait(created)
        return machine.metadata.id
    }

    private func take(_ rig: Rig, _ id: MachineID, _ name: String) async throws -> CoveyModel.Operation {
        try await rig.repositories.snapshots.create(of: id, name: name, drivers: [.qemu], requestID: "take-\(name)")
            .operation
    }

    private func boots(_ rig: Rig) -> Int {
        rig.host.ledger.count { event in
            if case .booted = event { true } else { false }
        }
    }

    private func expectSource(_ rig: Rig, _ id: MachineID) async throws {
        let machine = try await rig.repositories.machines.get(id)
        #expect(machine.status.phase == .running && machine.status.restarts == 0)
        #expect(machine.status.suspended == nil && machine.status.forking == nil && machine.pendingFork == nil)
        #expect(rig.host.living(id).count == 1)
        #expect(rig.host.violations().isEmpty, "\(rig.host.violations())")
        try await rig.eventually("nothing is kept for a fork") {
            try rig.host.keptTemplates.isEmpty && rig.templates().isEmpty
        }
    }

    /// Begins a machine with a snapshot.
    private func begin(_ rig: Rig, _ name: String, with snapshot: String) async throws -> VirtualMachine {
        let content = try await rig.repositories.snapshots.get(.standard, snapshot).spec.content
        let made = try await rig.repositories.machines.create(
            .standard, name: name, spec: content, node: rig.node, requestID: "begin-\(name)")
        let operation = try await rig.wait(made.operation)
        #expect(operation.status.state == .succeeded, "\(operation.status.error as Any)")
        return try await rig.repositories.machines.get(made.machine.metadata.id)
    }

    @Test(
        "a machine that runs goes on, and others begin with what it was, also when it is gone and its host has booted")
    func runs() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            #expect(try await rig.wait(take(rig, id, "one")).status.state == .succeeded)
            try await expectSource(rig, id)
            let snapshot = try await rig.repositories.snapshots.get(.standard, "one")
            #expect(snapshot.status.state == .ready && snapshot.status.memory != nil && snapshot.status.driver == .qemu)
            #expect(snapshot.status.stoodStillMilliseconds != nil && snapshot.status.takenAt != nil)
            let first = try await begin(rig, "a", with: "one")
            #expect(first.status.lastSnapshot == snapshot.metadata.id && !first.status.needsIdentity)
            #expect(boots(rig) == 1, "the copy goes on, and does not boot")
            let next = try await begin(rig, "next", with: "one")
            let shared = [first, next].map { rig.host.living($0.metadata.id).first?.plan.state?.template }
            #expect(shared[0] != nil && shared[0] == shared[1], "they share one memory")
            try await rig.want(id, .deleteMachine) { $0.markDeleted(because: .requested) }
            try await rig.wait(id, "gone") { $0 == nil }
            await rig.kill()
            rig.host.reboot(as: "another")
            try rig.start()
            let second = try await begin(rig, "b", with: "one")
            #expect(rig.host.guestHostname("vm-\(second.metadata.id)-1") == "b")
            // What they stand on stays until the last of them is gone.
            _ = try await rig.repositories.snapshots.requestRemoval(
                snapshot.metadata.id, node: rig.node, requestID: "rm", disposal: .purge)
            try await rig.eventually("the snapshot is gone") {
                try await rig.repositories.snapshots.list().items.isEmpty
            }
            #expect(try !rig.layers().isEmpty && rig.snapshots().isEmpty)
            for machine in [first, next, second] {
                try await rig.want(machine.metadata.id, .deleteMachine) { $0.markDeleted(because: .requested) }
                try await rig.wait(machine.metadata.id, "gone") { $0 == nil }
            }
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test("a stopped machine's disk is kept, a suspended one's memory too, and the machine is put back to it as itself")
    func still() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            _ = try await rig.wait(
                #require(
                    try await rig.want(id, .suspendMachine) { spec in
                        spec.wanted = .stopped
                        spec.suspends = true
                    }))
            #expect(try await rig.wait(take(rig, id, "asleep")).status.state == .succeeded)
            #expect(try await rig.repositories.machines.get(id).status.suspended != nil)
            let snapshot = try await rig.repositories.snapshots.get(.standard, "asleep")
            #expect(snapshot.status.memory != nil && snapshot.status.stoodStillMilliseconds == nil)
            for request in ["first", "second"] {
                let restored = try await rig.repositories.snapshots.restore(
                    snapshot.metadata.id, requestID: request)
                #expect(try await rig.wait(restored.operation).status.state == .succeeded)
                let machine = try await rig.repositories.machines.get(id)
                #expect(machine.status.phase == .running && !machine.beginsAsCopy && !machine.status.needsIdentity)
                #expect(boots(rig) == 1)
                _ = try await rig.wait(#require(try await rig.want(id, .stopMachine) { $0.wanted = .stopped }))
            }
            #expect(try await rig.wait(take(rig, id, "off")).status.state == .succeeded)
            let off = try await rig.repositories.snapshots.get(.standard, "off")
            #expect(off.status.memory == nil && off.spec.parent == snapshot.metadata.id)
            let copy = try await begin(rig, "copy", with: "off")
            #expect(boots(rig) == 2 && !copy.status.needsIdentity)
        }
    }

    @Test("a snapshot of a guest that does not answer fails, and the next one works when it answers again")
    func silentGuest() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            for call in ["hold", "goOn"] { rig.host.fail(call, with: CoveyError(.deadline, "no answer")) }
            #expect(try await rig.wait(take(rig, id, "first")).status.state == .failed)
            for call in ["hold", "goOn"] { rig.host.fail(call, with: nil) }
            #expect(try await rig.wait(take(rig, id, "second")).status.state == .succeeded)
        }
    }

    @Test("what was kept while nobody held its programs becomes another machine also under the name that it had")
    func sameName() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            rig.host.fail("hold", times: 1, with: CoveyError(.deadline, "the guest does not answer"))
            let suspended = try #require(
                try await rig.want(id, .suspendMachine) { spec in
                    spec.wanted = .stopped
                    spec.suspends = true
                })
            #expect(try await rig.wait(suspended).status.state == .succeeded)
            #expect(try await rig.wait(take(rig, id, "asleep")).status.state == .succeeded)
            try await rig.want(id, .deleteMachine) { $0.markDeleted(because: .requested) }
            try await rig.wait(id, "gone") { $0 == nil }
            let copy = try await begin(rig, "web", with: "asleep").metadata.id
            #expect(boots(rig) == 1)
            #expect(rig.host.guestIdentity("vm-\(copy)-1") == "\(copy)".filter { $0 != "-" })
        }
    }

    @Test(
        "a daemon killed at any step of it leaves one machine that runs, and the snapshot is there when it is back",
        arguments: [
            "fork.begun", "fork.written", "fork.kept", "snapshot.disk", "snapshot.memory", "fork.recorded",
            "stop.recorded", "end.recorded", "clean.destroyed", "end.cleaned", "start.disk", "start.intent",
            "start.launched", "start.recorded", "start.resumed", "snapshot.secured", "fork.made", "snapshot.ready",
            "fork.stored",
        ])
    func killed(point: String) async throws { try await kill(at: point, keepsRun: false) }

    @Test(
        "a VM that has written little keeps its VMM through a snapshot, also if the daemon is killed",
        arguments: [
            "fork.begun", "snapshot.disk", "snapshot.memory", "fork.recorded", "snapshot.secured", "fork.made",
            "snapshot.ready", "fork.stored",
        ])
    func killedWhileCopying(point: String) async throws { try await kill(at: point, keepsRun: true) }

    @Test("an overlay is not copied while the VMM still writes to the layer of an interrupted snapshot")
    func interruptedFreeze() async throws { try await kill(at: "snapshot.disk", keepsRun: false, thenHasOverlay: true) }

    private func kill(at point: String, keepsRun: Bool, thenHasOverlay: Bool = false) async throws {
        try await Rig.with { rig in
            if !keepsRun { rig.withoutOverlays() }
            try rig.start()
            let id = try await running(rig)
            await rig.kill()
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: point) { died.finish() })
            let operation = try await take(rig, id, "one")
            try await deaths.end()
            await rig.kill()
            if thenHasOverlay { rig.host.fail("overlay", with: nil) }
            try rig.start()
            let ended = try await rig.wait(operation)
            #expect(ended.status.state == .succeeded, "\(String(describing: ended.status.error))")
            #expect(try await (rig.repositories.machines.get(id).status.runGeneration == 1) == keepsRun)
            #expect(try await rig.repositories.snapshots.get(.standard, "one").status.state == .ready)
            try await expectSource(rig, id)
            #expect(boots(rig) == 1, "\(rig.host.ledger)")
            _ = try await begin(rig, "a", with: "one")
            #expect(boots(rig) == 1)
        }
    }

    @Test(
        "a host that goes down before the memory is on its disk has no snapshot, and the machine boots",
        arguments: [
            ("fork.recorded", false), ("start.recorded", false), ("snapshot.secured", false), ("fork.recorded", true),
            ("snapshot.secured", true),
        ])
    func rebooted(point: String, keepsRun: Bool) async throws {
        try await Rig.with { rig in
            if !keepsRun { rig.withoutOverlays() }
            try rig.start()
            let id = try await running(rig)
            await rig.kill()
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: point) { died.finish() })
            let operation = try await take(rig, id, "one")
            try await deaths.end()
            await rig.kill()
            rig.host.reboot(as: "another")
            try rig.start()
            let ended = try await rig.wait(operation)
            let isDurable = point == "snapshot.secured"
            #expect(ended.status.state == (isDurable ? .succeeded : .failed), "\(ended.status.error as Any)")
            #expect(isDurable || ended.status.error?.message.contains("the host ") == true)
            try await rig.wait(id, "running again") { $0?.status.phase == .running }
            #expect(boots(rig) == 2)
            #expect(try await rig.repositories.snapshots.list().items.count == (isDurable ? 1 : 0))
            #expect(try rig.snapshots().isEmpty != isDurable)
        }
    }

    @Test(
        "one that cannot be taken, or is taken back, leaves the machine as it was and nothing else",
        arguments: ["save", "layer", "cancel"], [false, true])
    func none(_ call: String, keepsRun: Bool) async throws {
        try await Rig.with { rig in
            if !keepsRun { rig.withoutOverlays() }
            try rig.start()
            let id = try await running(rig)
            if call == "cancel" {
                await rig.kill()
                let operation = try await take(rig, id, "one")
                _ = try await rig.repositories.operations.requestCancel(operation.metadata.id)
                try rig.start()
                #expect(try await rig.wait(operation).status.state == .cancelled)
            } else {
                rig.host.fail(call, with: CoveyError(.exhausted, "no room"))
                let ended = try await rig.wait(take(rig, id, "one"))
                #expect(ended.status.state == .failed && ended.status.error?.message.contains("no room") == true)
                rig.host.fail(call, with: nil)
            }
            try await rig.eventually("no record of it is left") {
                try await rig.repositories.snapshots.list().items.isEmpty && rig.snapshots().isEmpty
            }
            try await expectSource(rig, id)
            #expect(boots(rig) == 1)
        }
    }

    @Test("by a schedule one is taken at once and after each interval, and the newest stay")
    func schedule() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let schedule = try SnapshotSchedule(every: .seconds(3600), keep: 2)
            let id = try await running(rig) { $0.snapshots = schedule }
            @Sendable func ready() async throws -> [String] {
                try await rig.repositories.snapshots.list().items.filter { $0.status.state == .ready }
                    .map(\.metadata.name).sorted()
            }
            try await rig.eventually("the first") { try await ready() == ["web-1"] }
            for (hours, names) in [(1, ["web-1", "web-2"]), (2, ["web-2", "web-3"])] {
                time.clock.advance(by: .seconds(3601))
                rig.current?.lookAtAll()
                try await rig.eventually("\(hours) hours later") { try await ready() == names }
            }
            _ = try await rig.repositories.machines.updateSpec(id) { $0.snapshots = nil }
            time.clock.advance(by: .seconds(36_000))
            rig.current?.lookAtAll()
            try await expectSource(rig, id)
            #expect(try await ready().count == 2)
        }
    }

    @Test("retention keeps a snapshot for as long as a pool uses it")
    func retention() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let schedule = try SnapshotSchedule(every: .seconds(3600), keep: 1)
            _ = try await running(rig) { $0.snapshots = schedule }
            @Sendable func expect(_ names: [String]) async throws {
                try await rig.eventually("snapshots \(names)") {
                    let snapshots = try await rig.repositories.snapshots.list().items
                    return snapshots.map(\.metadata.name).sorted() == names
                        && snapshots.allSatisfy { $0.status.state == .ready && !$0.spec.deleting }
                }
            }
            try await expect(["web-1"])
            let first = try await rig.repositories.snapshots.get(.standard, "web-1")
            let spec = try PoolSpec(snapshot: first.metadata.id, snapshotName: "web-1", size: 0)
            _ = try await rig.repositories.pools.create(
                .standard, name: "ci", spec: spec, requestID: "ci")
            for names in [["web-1", "web-2"], ["web-1", "web-3"]] {
                time.clock.advance(by: .seconds(3601))
                rig.current?.lookAtAll()
                try await expect(names)
            }
        }
    }

    @Test("a snapshot that would pass the storage quota is refused, and its VM keeps running")
    func quota() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            try writeFileAtomically(rig.layout.disk(id), [UInt8](repeating: 1, count: 512 << 10))
            let used = try await rig.repositories.tenants.get(.standard).status.usage[.storage] ?? 0
            try await rig.repositories.tenants.setQuota(of: .standard) { $0[.storage] = used + 256 << 10 }
            let refusal = try await rig.wait(try await take(rig, id, "large")).status.error
            #expect(refusal?.code == .exhausted && refusal?.message.contains("storage quota") == true)
            #expect(try await rig.repositories.snapshots.list().items.isEmpty && rig.layers().isEmpty)
            try await expectSource(rig, id)
            try await rig.repositories.tenants.setQuota(of: .standard) { $0[.storage] = used + 768 << 10 }
            #expect(try await rig.wait(try await take(rig, id, "fits")).status.state == .succeeded)
        }
    }
}

extension Rig {
    /// Makes each snapshot of a running VM freeze its disk and replace its VMM.
    func withoutOverlays() { host.fail("overlay", with: CoveyError(.notFound, "no overlay")) }
}
