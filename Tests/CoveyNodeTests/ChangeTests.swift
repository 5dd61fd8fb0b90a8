import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveySystem
import CoveyTesting
import CoveyVMM
import Synchronization
import Testing

extension Rig {
    /// Changes a machine as `vm set` does.
    fileprivate func change(_ id: MachineID, _ body: @escaping @Sendable (inout VirtualMachine) -> Void) async throws {
        _ = try await repositories.machines.change(
            id, requestID: "change-\(UInt64.random(in: .min ... .max))", parameters: ""
        ) { body(&$0) }
    }

    /// A machine that has stopped, with a mark on its disk.
    fileprivate func stopped(_ name: String, mark: String) async throws -> VirtualMachine {
        let (machine, made) = try await create(name)
        let id = machine.metadata.id
        _ = try await wait(made)
        try await want(id, .stopMachine) { $0.wanted = .stopped }
        guard let now = try await wait(id, "stopped", { $0?.status.phase == .stopped }) else { return machine }
        try writeFileAtomically(layout.disk(id), Array(mark.utf8))
        return now
    }

    fileprivate func clone(
        _ source: VirtualMachine, as name: String
    ) async throws -> (machine: VirtualMachine, operation: CoveyModel.Operation) {
        try await repositories.machines.create(
            .standard, name: name, spec: MachineClone(of: source).spec, node: node, requestID: "clone-\(name)",
            kind: .cloneMachine)
    }

    fileprivate func mark(_ id: MachineID) throws -> String {
        String(decoding: try readFile(layout.disk(id)), as: UTF8.self)
    }
}

extension VirtualMachine {
    fileprivate var restartNeeded: String? { status.conditions.first { $0.type == "RestartNeeded" }?.message }
}

@Suite("Changing machines on a node", .timeLimit(.minutes(10))) struct ChangeTests {
    @Test("a disk grows while its machine runs, file system and all, and again after the next start")
    func growth() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, made) = try await rig.create("web")
            let id = machine.metadata.id
            _ = try await rig.wait(made)
            try await rig.change(id) { machine in
                machine.spec.disk = .gibibytes(1)
                machine.spec.diskLimit = TrafficLimit(operationsPerSecond: 50)
            }
            let now = try await rig.wait(id, "grown") {
                guard let status = $0?.status, let metadata = $0?.metadata else { return false }
                return status.shape?.disk == .gibibytes(1) && status.observedGeneration == metadata.generation
            }
            #expect(now?.restartNeeded == nil)
            let process = "vm-\(id)-1"
            #expect(rig.host.guestDisk(process, "covey-root") == .gibibytes(1))
            #expect(rig.host.processes[process]?.limits == [0: TrafficLimit(operationsPerSecond: 50)])
            #expect(rig.host.living(id).count == 1 && now?.status.runGeneration == 1)
        }
    }

    @Test("what waits for the next start is said until it is done, also by the next daemon, and not after it")
    func waiting() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, made) = try await rig.create("web")
            let id = machine.metadata.id
            _ = try await rig.wait(made)
            try await rig.change(id) { machine in
                machine.spec.cpus = 2
                machine.spec.environment["A"] = "secret"
            }
            let said = try await rig.wait(id, "said") { $0?.restartNeeded != nil }
            #expect(said?.restartNeeded == "cpus, environment will change at the next start: covey vm restart web")
            await rig.kill()
            try rig.start()
            try await rig.change(id) { $0.spec.memory = .mebibytes(512) }
            try await rig.wait(id, "said by the next") { $0?.restartNeeded?.contains("memory") == true }
            try await rig.change(id) { machine in
                machine.spec.cpus = 1
                machine.spec.environment = [:]
                machine.spec.memory = .mebibytes(256)
            }
            try await rig.wait(id, "taken back") { $0 != nil && $0?.restartNeeded == nil }
            try await rig.change(id) { $0.spec.cpus = 4 }
            try await rig.wait(id, "said again") { $0?.restartNeeded != nil }
            try await rig.want(id, .restartMachine) { $0.restartRequest += 1 }
            let now = try await rig.wait(id, "restarted") {
                $0?.status.runGeneration == 2 && $0?.status.phase == .running
            }
            #expect(now?.restartNeeded == nil && now?.status.shape?.cpus == 4)
            #expect(rig.host.living(id).first?.plan.cpus == 4)
        }
    }

    @Test("a VMM that refuses to let a disk grow leaves it to the next start, with its reason, and is not asked again")
    func refused() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let (machine, made) = try await rig.create("web")
            let id = machine.metadata.id
            _ = try await rig.wait(made)
            rig.host.fail("grow", with: CoveyError(.failure, "device files do not grow"))
            try await rig.change(id) { $0.spec.disk = .gibibytes(1) }
            let said = try await rig.wait(id, "said") { $0?.restartNeeded?.contains("do not grow") == true }
            #expect(said?.awaitingRestart == ["disk"])
            rig.host.fail("grow", with: nil)
            agent.lookAtAll()
            try await rig.change(id) { $0.spec.description = "x" }
            try await rig.wait(id, "looked at") { $0?.status.observedGeneration == $0?.metadata.generation }
            #expect(rig.host.processes["vm-\(id)-1"]?.sizes.isEmpty == true)
        }
    }

    @Test("a copy has the source's data and an identity of its own, and its source is as it was")
    func clone() async throws {
        try await Rig.with { rig in
            try rig.start()
            let source = try await rig.stopped("web", mark: "data of web")
            let (made, operation) = try await rig.clone(source, as: "shop")
            let id = made.metadata.id
            let done = try await rig.wait(operation)
            #expect(done.status.state == .succeeded)
            #expect(done.status.stages.map(\.name) == ["disk"] && done.status.stages.allSatisfy { $0.state == .done })
            #expect(try rig.mark(id) == "data of web")
            let now = try await rig.wait(id, "stopped") { $0?.status.phase == .stopped }
            #expect(now?.status.copiedFrom == source.metadata.id && now?.status.runGeneration == 0)
            let (mine, its) = (source.spec.networks.first, made.spec.networks.first)
            #expect(its?.address != nil && its?.address != mine?.address && its?.mac != mine?.mac)
            try await rig.want(id, .startMachine) { spec in
                spec.wanted = .running
                spec.startRequest += 1
            }
            let up = try await rig.wait(id, "running") {
                $0?.status.phase == .running && $0?.status.needsIdentity == false
            }
            let identity = rig.host.guestIdentity("vm-\(id)-1")
            #expect(identity == id.description.filter { $0 != "-" })
            #expect(up?.status.sshHostKey != nil)
            #expect(fileExists(rig.layout.hostKey(id)))
            #expect(try rig.mark(source.metadata.id) == "data of web")
            // Once is enough: the next boot keeps what it is.
            try await rig.want(id, .restartMachine) { $0.restartRequest += 1 }
            try await rig.wait(id, "restarted") { $0?.status.runGeneration == 2 && $0?.status.phase == .running }
            try await rig.wait(id, "ready") {
                $0?.status.conditions.contains { $0.type == "Ready" && $0.state == .yes } == true
            }
            #expect(rig.host.guestIdentity("vm-\(id)-2") == nil)
        }
    }

    @Test("a copy that fails, or is taken back, leaves nothing", arguments: [true, false])
    func undone(fails: Bool) async throws {
        try await Rig.with { rig in
            try rig.start()
            let source = try await rig.stopped("web", mark: "x")
            if fails {
                rig.host.fail("copy", with: CoveyError(.exhausted, "the disk is full"))
            } else {
                rig.host.holdCopies(true)
            }
            let (made, operation) = try await rig.clone(source, as: "shop")
            if !fails {
                try await withDeadline(.seconds(60), "the copy's begin") {
                    while rig.host.waitingCopies == 0 { await Task.yield() }
                }
                _ = try await rig.repositories.operations.requestCancel(operation.metadata.id)
                try await rig.wait(made.metadata.id, "unwanted") { $0?.spec.deleting != false }
                rig.host.holdCopies(false)
            }
            let done = try await rig.wait(operation)
            #expect(done.status.state == (fails ? .failed : .cancelled))
            #expect(done.status.error?.code == (fails ? .exhausted : nil))
            try await rig.wait(made.metadata.id, "gone") { $0 == nil }
            #expect(!fileExists(rig.layout.folder(made.metadata.id)))
            #expect(try rig.mark(source.metadata.id) == "x")
        }
    }

    @Test(
        "an agent that dies at any step of a copy is followed by one that finishes it",
        arguments: [
            "clone.begun", "clone.copied", "clone.recorded",
        ])
    func dies(point: String) async throws {
        try await Rig.with { rig in
            try rig.start()
            let source = try await rig.stopped("web", mark: "kept")
            await rig.kill()
            let armed = Mutex(true)
            let (died, said) = AsyncStream<Void>.makeStream()
            try rig.start(
                faults: FaultPoints { name in
                    guard name == point, armed.withLock({ $0 }) else { return }
                    armed.withLock { $0 = false }
                    said.finish()
                    throw FaultInjected(point: point)
                })
            let (made, operation) = try await rig.clone(source, as: "shop")
            try await died.end()
            await rig.kill()
            try rig.start()
            #expect(try await rig.wait(operation).status.state == .succeeded)
            #expect(try rig.mark(made.metadata.id) == "kept")
        }
    }

    @Test("a source that is deleted while its disk is copied takes the copy with it")
    func sourceGoes() async throws {
        try await Rig.with { rig in
            try rig.start()
            let source = try await rig.stopped("web", mark: "x")
            rig.host.holdCopies(true)
            let (made, operation) = try await rig.clone(source, as: "shop")
            try await rig.eventually("the copy's begin") { rig.host.waitingCopies > 0 }
            try await rig.want(source.metadata.id, .deleteMachine) { $0.markDeleted(because: .requested) }
            try await rig.wait(source.metadata.id, "gone") { $0 == nil }
            rig.host.holdCopies(false)
            let done = try await rig.wait(operation)
            #expect(done.status.state == .failed && done.status.error?.code == .conflict)
            try await rig.wait(made.metadata.id, "gone") { $0 == nil }
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test("a source that starts before the copy has begun keeps its disk to itself, and the copy is gone")
    func sourceStarts() async throws {
        try await Rig.with { rig in
            try rig.start()
            let source = try await rig.stopped("web", mark: "x")
            await rig.kill()
            let (made, operation) = try await rig.clone(source, as: "shop")
            try await rig.repositories.machines.updateStatus(source.metadata.id) { status in
                status.phase = .preparing
            }
            try await rig.want(source.metadata.id, .startMachine) { spec in
                spec.wanted = .running
                spec.startRequest += 1
            }
            try rig.start()
            let done = try await rig.wait(operation)
            // Whichever of the two came first: the copy is whole, or it is gone.
            if done.status.state == .succeeded {
                #expect(try rig.mark(made.metadata.id) == "x")
            } else {
                #expect(done.status.error?.code == .conflict)
                try await rig.wait(made.metadata.id, "gone") { $0 == nil }
            }
            try await rig.wait(source.metadata.id, "running") { $0?.status.phase == .running }
            #expect(rig.host.violations().isEmpty)
        }
    }
}
