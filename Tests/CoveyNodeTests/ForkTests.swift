import CoveyGuestProtocol
import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Synchronization
import Testing

@Suite("Forks of machines that run", .timeLimit(.minutes(10))) struct ForkTests {
    func running(
        _ rig: Rig, _ name: String = "web", _ change: (inout MachineSpec) -> Void = { _ in }
    ) async throws -> MachineID {
        let (machine, created) = try await rig.create(name, change)
        _ = try await rig.wait(created)
        return machine.metadata.id
    }

    func fork(_ rig: Rig, _ id: MachineID, _ names: [String]) async throws -> CoveyModel.Operation {
        try #require(
            try await rig.want(id, .forkMachine) {
                $0.fork = ForkRequest(template: Rig.ids.next(ForkTemplate.self), names: names)
            })
    }

    func named(_ rig: Rig, _ name: String) async throws -> VirtualMachine {
        try await rig.repositories.machines.get(.standard, name)
    }

    func boots(_ rig: Rig) -> Int {
        rig.host.ledger.count { event in
            if case .booted = event { true } else { false }
        }
    }

    /// Expects a copy that runs as itself, with what the source was doing.
    func expectCopy(_ rig: Rig, _ name: String, of source: MachineID) async throws {
        let copy = try await named(rig, name)
        let id = copy.metadata.id
        #expect(copy.status.phase == .running && !copy.beginsAsCopy && !copy.status.needsIdentity, "\(name)")
        #expect(copy.spec.origin?.machine == source && copy.status.restarts == 0)
        let process = try #require(rig.host.living(id).first)
        #expect(rig.host.living(id).count == 1 && process.sharesMemory)
        let run = "vm-\(id)-\(copy.status.runGeneration)"
        #expect(rig.host.guestSharesMemory(run) == true, "it keeps to itself what is free")
        #expect(rig.host.guestIdentity(run) == "\(id)".filter { $0 != "-" } && rig.host.guestHostname(run) == name)
        #expect(rig.host.guestNetwork(run)?.interfaces.first?.mac != nil)
        let clock = try #require(rig.host.guestClock(run))
        #expect(clock >= copy.metadata.createdAt, "the clock is set when it goes on")
    }

    /// Expects the source to run as it did, and that nothing is kept for a fork any more.
    func expectSource(_ rig: Rig, _ id: MachineID) async throws {
        let machine = try await rig.repositories.machines.get(id)
        #expect(machine.status.phase == .running && machine.status.restarts == 0 && machine.status.lastEnd == nil)
        #expect(machine.status.suspended == nil && machine.status.forking == nil && machine.pendingFork == nil)
        #expect(rig.host.living(id).count == 1)
        #expect(rig.host.violations().isEmpty, "\(rig.host.violations())")
        try await rig.eventually("the template is let go of") { rig.host.keptTemplates.isEmpty }
        try await rig.eventually("the template's files are gone") { try rig.templates().isEmpty }
    }

    @Test("what is asked of a machine that has still to start is done once it runs") func early() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, created) = try await rig.create("web")
            let operation = try await fork(rig, machine.metadata.id, ["a"])
            #expect(try await rig.wait(created).status.state == .succeeded)
            let forked = try await rig.wait(operation)
            #expect(forked.status.state == .succeeded, "\(forked.status.error as Any)")
            try await expectCopy(rig, "a", of: machine.metadata.id)
            try await expectSource(rig, machine.metadata.id)
        }
    }

    @Test("a machine that was to boot anew is forked once it has, and goes on from there") func cold() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await rig.create("web") { $0.startsCold = true }.machine.metadata.id
            let forked = try await rig.wait(fork(rig, id, ["a"]))
            #expect(forked.status.state == .succeeded, "\(forked.status.error as Any)")
            try await expectCopy(rig, "a", of: id)
            try await expectSource(rig, id)
            #expect(boots(rig) == 1)
        }
    }

    @Test("a fork of a machine that cannot be started for the first time fails for the same reason")
    func neverStarted() async throws {
        try await Rig.with { rig in
            let (machine, created) = try await rig.create("web")
            let operation = try await fork(rig, machine.metadata.id, ["a"])
            try rig.start(preflight: { _ in throw CoveyError(.exhausted, "the disk is full") })
            for asked in [created, operation] {
                let ended = try await rig.wait(asked)
                #expect(ended.status.state == .failed && ended.status.error?.message == "the disk is full")
            }
        }
    }

    @Test("a fork of a suspended machine that cannot go on says so, and its memory stays")
    func asleep() async throws {
        try await Rig.with { rig in
            let isFull = Mutex(false)
            try rig.start(preflight: { _ in
                if isFull.withLock({ $0 }) { throw CoveyError(.exhausted, "the disk is full") }
            })
            let id = try await running(rig)
            let suspended = try await rig.want(id, .suspendMachine) { spec in
                spec.wanted = .stopped
                spec.suspends = true
            }
            _ = try await rig.wait(#require(suspended))
            isFull.withLock { $0 = true }
            let operation = try await rig.want(id, .forkMachine) { spec in
                spec.wantStart(cold: false)
                spec.fork = ForkRequest(template: Rig.ids.next(ForkTemplate.self), names: ["a"])
            }
            let ended = try await rig.wait(#require(operation))
            #expect(ended.status.state == .failed && ended.status.error?.code == .conflict)
            #expect(try await rig.repositories.machines.get(id).status.suspended != nil)
        }
    }

    @Test("copies run on with an identity of their own, and the machine with its own, none of them having booted")
    func copies() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            let operation = try await rig.wait(fork(rig, id, ["a", "b", "c"]))
            #expect(operation.status.state == .succeeded, "\(operation.status.error as Any)")
            for name in ["a", "b", "c"] { try await expectCopy(rig, name, of: id) }
            try await expectSource(rig, id)
            let outcome = try #require(try await rig.repositories.machines.get(id).status.forked)
            #expect(outcome.copies.count == 3 && outcome.error == nil && !outcome.copiedMemory)
            #expect(outcome.stoodStillMilliseconds != nil)
            // The copies' first run is counted as their boot by the host; of the guests only one has ever booted.
            #expect(boots(rig) == 1)
            let network = try await named(rig, "a").spec.networks.first
            #expect(network?.address != nil)
            let addresses = Set(
                try await rig.repositories.machines.list(node: rig.node).items.compactMap {
                    $0.spec.networks.first?.address
                })
            #expect(addresses.count == 4)
            // The program of each goes on by itself.
            let copy = try await named(rig, "a").metadata.id
            rig.host.finishProgram("vm-\(copy)-1", .exited(7))
            let ended = try await rig.wait(copy, "its program's end") { $0?.status.phase == .stopped }
            #expect(ended?.status.exitCode == 7)
            #expect(try await rig.repositories.machines.get(id).status.phase == .running)
        }
    }

    @Test("a further fork, and a fork of a copy, copy the memory once before they share it")
    func again() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            #expect(try await rig.wait(fork(rig, id, ["a"])).status.state == .succeeded)
            #expect(try await rig.wait(fork(rig, id, ["b", "c"])).status.state == .succeeded)
            #expect(try await rig.repositories.machines.get(id).status.forked?.copiedMemory == true)
            let copy = try await named(rig, "a").metadata.id
            #expect(try await rig.wait(fork(rig, copy, ["d"])).status.state == .succeeded)
            #expect(try await rig.repositories.machines.get(copy).status.forked?.copiedMemory == true)
            for name in ["b", "c"] { try await expectCopy(rig, name, of: id) }
            try await expectCopy(rig, "d", of: copy)
            try await expectSource(rig, id)
            try await expectSource(rig, copy)
            #expect(boots(rig) == 1)
        }
    }

    @Test(
        "a daemon killed at any step of a fork leaves one of each, and makes all copies when it is back",
        arguments: [
            "fork.begun", "fork.written", "fork.kept", "fork.layered", "fork.recorded", "stop.recorded", "end.recorded",
            "clean.destroyed", "clean.files", "end.cleaned", "start.image", "start.disk", "start.intent",
            "start.network", "start.folders", "start.launched", "start.handle", "start.recorded", "start.resumed",
            "fork.created", "fork.made", "fork.stored",
        ])
    func killed(point: String) async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            await rig.kill()
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: point) { died.finish() })
            let operation = try await fork(rig, id, ["a", "b"])
            try await deaths.end()
            await rig.kill()
            try rig.start()
            let ended = try await rig.wait(operation)
            #expect(ended.status.state == .succeeded, "\(String(describing: ended.status.error))")
            for name in ["a", "b"] { try await expectCopy(rig, name, of: id) }
            try await expectSource(rig, id)
            #expect(boots(rig) == 1, "\(rig.host.ledger)")
        }
    }

    @Test("a daemon killed while a copy starts finishes that", arguments: ["start.intent", "start.handle"])
    func killedInCopy(point: String) async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            await rig.kill()
            let (deaths, died) = AsyncStream<Void>.makeStream()
            // The source passes each of these once before its copy does.
            let passed = Mutex(0)
            let faults = FaultPoints { name in
                guard name == point else { return }
                guard
                    passed.withLock({ count in
                        count += 1; return count == 2
                    })
                else { return }
                died.finish()
                throw FaultInjected(point: point)
            }
            try rig.start(faults: faults)
            let operation = try await fork(rig, id, ["a"])
            try await deaths.end()
            await rig.kill()
            try rig.start()
            #expect(try await rig.wait(operation).status.state == .succeeded)
            try await expectCopy(rig, "a", of: id)
            try await expectSource(rig, id)
            #expect(boots(rig) == 1)
        }
    }

    @Test(
        "what cannot be done fails the fork with its reason, and the machine goes on",
        arguments: ["template", "memory", "layers"])
    func refused(_ call: String) async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            rig.host.fail(call, with: CoveyError(.exhausted, "no room"))
            let operation = try await rig.wait(fork(rig, id, ["a"]))
            #expect(operation.status.state == .failed && operation.status.error?.message == "no room")
            #expect(try await rig.repositories.machines.list(node: rig.node).items.count == 1)
            try await expectSource(rig, id)
            rig.host.fail(call, with: nil)
            #expect(try await rig.wait(fork(rig, id, ["a"])).status.state == .succeeded)
            try await expectCopy(rig, "a", of: id)
        }
    }

    @Test("a machine whose disk could not be shared goes on, also where the store does not answer when that is said")
    func refusedLate() async throws {
        try await Rig.with { rig in
            try rig.start(faults: failOnce(at: "fork.refused"))
            let id = try await running(rig)
            rig.host.fail("layer", times: 1, with: CoveyError(.exhausted, "no room"))
            let ended = try await rig.wait(fork(rig, id, ["a"]))
            #expect(ended.status.state == .failed && ended.status.error?.message == "no room")
            try await expectSource(rig, id)
            #expect(try await rig.repositories.machines.get(id).status.runGeneration == 1)
        }
    }

    @Test(
        "where the VMM dies while its memory is kept, the machine goes on from that, or nothing of it stays",
        arguments: ["fork.begun", "fork.written", "fork.kept"], [false, true])
    func died(point: String, isSnapshot: Bool) async throws {
        try await Rig.with { rig in
            let process = Mutex("")
            try rig.start(
                faults: FaultPoints { name in
                    if name == point { rig.host.terminate(process.withLock { $0 }) }
                })
            let id = try await running(rig) { $0.restart = .never }
            process.withLock { $0 = "vm-\(id)-1" }
            let asked =
                isSnapshot
                ? try await rig.repositories.snapshots.create(of: id, name: "one", drivers: [.qemu], requestID: "one")
                    .operation : try await fork(rig, id, ["a"])
            let isMade = try await rig.wait(asked).status.state == .succeeded
            try await rig.eventually("the memory is let go of") { rig.host.keptTemplates.isEmpty }
            try await rig.eventually("the files are gone") {
                try rig.templates().isEmpty && rig.snapshots().isEmpty != (isMade && isSnapshot)
                    && !fileExists(rig.layout.suspended(id))
            }
            #expect(try await rig.repositories.machines.get(id).status.phase == (isMade ? .running : .failed))
        }
    }

    @Test("more copies than the host has room for are refused before anything is stopped")
    func room() async throws {
        try await Rig.with { rig in
            try rig.start(memoryLeft: .mebibytes(2 * 256 + 20 * 80))
            let id = try await running(rig) { $0.memory = .mebibytes(256) }
            let operation = try await rig.wait(fork(rig, id, (0..<1000).map { "n\($0)" }))
            #expect(operation.status.error?.code == .exhausted)
            #expect(operation.status.error?.message.contains("memory for 20 copies") == true)
            #expect(try await rig.repositories.machines.get(id).status.runGeneration == 1)
            try await expectSource(rig, id)
        }
    }

    @Test("what the machine's next run would fail for refuses the fork before anything is stopped")
    func preflight() async throws {
        try await Rig.with { rig in
            let isFull = Mutex(false)
            try rig.start(preflight: { _ in
                if isFull.withLock({ $0 }) { throw CoveyError(.exhausted, "the disk is full") }
            })
            let id = try await running(rig)
            isFull.withLock { $0 = true }
            let operation = try await rig.wait(fork(rig, id, ["a"]))
            #expect(operation.status.error?.message == "the disk is full")
            #expect(try await rig.repositories.machines.get(id).status.runGeneration == 1)
            try await expectSource(rig, id)
        }
    }

    @Test("a machine that cannot go on at once after its fork does as soon as it can, with its memory")
    func goesOnLater() async throws {
        try await Rig.with { rig in
            let isFull = Mutex(false)
            let faults = FaultPoints { name in if name == "fork.recorded" { isFull.withLock { $0 = true } } }
            try rig.start(
                faults: faults,
                preflight: { _ in
                    if isFull.withLock({ $0 }) { throw CoveyError(.exhausted, "the disk is full") }
                })
            let id = try await running(rig)
            let operation = try await fork(rig, id, ["a"])
            try await rig.wait(id, "failed") { $0?.status.phase == .failed }
            isFull.withLock { $0 = false }
            // Nobody asks for it.
            try await rig.wait(id, "running") { $0?.status.phase == .running && $0?.status.suspended == nil }
            _ = try await rig.wait(operation)
            try await expectSource(rig, id)
            #expect(boots(rig) == 1)
        }
    }

    @Test("copies that a daemon finds, and that never come to know who they are, fail the fork")
    func silentCopies() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            await rig.kill()
            rig.host.fail("identity", with: CoveyError(.deadline, "the guest does not answer"))
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: "fork.created") { died.finish() })
            let operation = try await fork(rig, id, ["a"])
            try await deaths.end()
            await rig.kill()
            var settings = NodeSettings()
            settings.readyLimit = .milliseconds(300)
            try rig.start(settings: settings)
            let ended = try await rig.wait(operation)
            #expect(ended.status.state == .failed && ended.status.error?.code == .deadline)
            try await expectSource(rig, id)
        }
    }

    @Test("a copy that cannot be told who it is, or whose name is taken, is named, and the others run")
    func partly() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            _ = try await running(rig, "b")
            let operation = try await rig.wait(fork(rig, id, ["a", "b"]))
            #expect(operation.status.state == .failed && operation.status.error?.message.contains("b") == true)
            try await expectCopy(rig, "a", of: id)
            try await expectSource(rig, id)
            rig.host.fail("identity", with: CoveyError(.failure, "a read-only root"))
            let second = try await rig.wait(fork(rig, id, ["c"]))
            #expect(second.status.error?.message.contains("a read-only root") == true)
            try await rig.eventually("the copy is gone") {
                try await rig.repositories.machines.list(node: rig.node).items.count == 3
            }
            try await expectSource(rig, id)
        }
    }

    @Test("a host that boots in the middle loses the memory: the machine boots, and the fork says why there is none")
    func hostBoots() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig) { $0.restart = .always }
            await rig.kill()
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: "end.cleaned") { died.finish() })
            let operation = try await fork(rig, id, ["a"])
            try await deaths.end()
            await rig.kill()
            rig.host.reboot(as: "another")
            try rig.start()
            let ended = try await rig.wait(operation)
            #expect(ended.status.state == .failed && ended.status.error?.code == .notFound)
            _ = try await rig.wait(id, "running") { $0?.status.phase == .running }
            try await expectSource(rig, id)
        }
    }

    @Test(
        "a fork that is taken back in the middle leaves the machine as it was and no copy",
        arguments: ["fork.recorded", "fork.created"])
    func takenBack(point: String) async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            await rig.kill()
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: point) { died.finish() })
            let operation = try await fork(rig, id, ["a", "b"])
            try await deaths.end()
            await rig.kill()
            _ = try await rig.repositories.operations.requestCancel(operation.metadata.id)
            try rig.start()
            #expect(try await rig.wait(operation).status.state == .cancelled)
            try await rig.eventually("the copies are gone") {
                try await rig.repositories.machines.list(node: rig.node).items.count == 1
            }
            try await expectSource(rig, id)
            #expect(boots(rig) == 1)
        }
    }

    @Test(
        "a machine that is stopped or deleted meanwhile is, and its copies run or are gone", arguments: [true, false])
    func ended(deleted: Bool) async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            await rig.kill()
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: "fork.recorded") { died.finish() })
            _ = try await fork(rig, id, ["a"])
            try await deaths.end()
            await rig.kill()
            if deleted {
                _ = try await rig.want(id, .deleteMachine) { $0.markDeleted(because: .requested) }
            } else {
                _ = try await rig.want(id, .stopMachine) { $0.wanted = .stopped }
            }
            try rig.start()
            if deleted {
                try await rig.wait(id, "gone") { $0 == nil }
                #expect(try await rig.leftovers().isEmpty)
            } else {
                let seen = try await rig.wait(id, "stopped") {
                    $0?.status.phase == .stopped && $0?.pendingFork == nil
                }
                #expect(seen?.status.suspended == nil && boots(rig) == 1)
            }
            try await rig.eventually("nothing is kept") {
                try rig.host.keptTemplates.isEmpty && rig.templates().isEmpty
            }
        }
    }
}
