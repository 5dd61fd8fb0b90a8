import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveySystem
import CoveyTesting
import CoveyVMM
import Testing

/// A copy into a VM that lasts until it is finished.
private struct OpenCopy {
    let task: Task<Void, any Error>
    private let input: AsyncStream<Void>.Continuation

    /// Returns once the copy has reached a guest, or has failed.
    init(_ agent: NodeAgent, _ machine: VirtualMachine, path: String = "/file") async throws {
        let (opened, open) = AsyncStream<Void>.makeStream()
        let (closed, close) = AsyncStream<Void>.makeStream()
        input = close
        task = Task {
            defer { open.finish() }
            try await agent.stream(machine, .unpack(UnpackWish(path: path))) {
                open.finish()
                try await closed.end()
                return nil
            } output: { _ in
            }
        }
        try await opened.end()
    }

    func finish() async throws {
        input.finish()
        try await task.value
    }

    func failure() async -> CoveyError? { await #expect(throws: CoveyError.self) { try await task.value } }
}

extension Rig {
    fileprivate func finishedJob(volumes: [VolumeMount] = []) async throws -> VirtualMachine {
        let id = try await create("job", program: ["exit", "3"]) { $0.volumes = volumes }.machine.metadata.id
        return try #require(try await wait(id, "stopped") { $0?.status.phase == .stopped })
    }
}

@Suite(.timeLimit(.minutes(10))) struct CopyGuestTests {
    @Test("concurrent copies share one guest without a network, and leave the VM's record unchanged")
    func shared() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let job = try await rig.finishedJob()
            let first = try await OpenCopy(agent, job)
            let second = try await OpenCopy(agent, job)
            try await first.finish()
            #expect(rig.host.living(job.metadata.id).map(\.plan.interfaces.count) == [0])
            #expect(try await agent.leaks().isEmpty)
            try await second.finish()
            #expect(try await rig.leftovers() == ["vms/\(job.metadata.id)"])
            #expect(try await rig.repositories.machines.get(job.metadata.id).status == job.status)
        }
    }

    @Test("a start waits for the copy, which a second stream can still join")
    func start() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let job = try await rig.finishedJob()
            let copy = try await OpenCopy(agent, job)
            try await rig.want(job.metadata.id, .startMachine) { spec in
                spec.wanted = .running
                spec.startRequest += 1
            }
            try await rig.wait(job.metadata.id, "preparing") { $0?.status.phase == .preparing }
            try await OpenCopy(agent, job).finish()
            try await copy.finish()
            try await rig.wait(job.metadata.id, "rerun") { $0?.status.runGeneration == 2 && $0?.status.exitCode == 3 }
            #expect(rig.host.violations().isEmpty)
        }
    }

    @Test("a start fails at its deadline without disturbing the copy, and can be repeated", arguments: [false, true])
    func deadline(hasVolume: Bool) async throws {
        try await Rig.with { rig in
            var settings = NodeSettings()
            settings.copyWaitLimit = .milliseconds(20)
            let agent = try rig.start(settings: settings)
            let (data, creation) = try await rig.repositories.volumes.create(
                .standard, name: "data", spec: VolumeSpec(size: .mebibytes(16)), node: rig.node, requestID: "data")
            _ = try await rig.wait(creation)
            let mount = VolumeMount(volume: "data", volumeID: data.metadata.id, path: "/data", readOnly: false)
            let job = try await rig.finishedJob(volumes: hasVolume ? [mount] : [])
            let created = try await rig.repositories.operations.latest(.createMachine, target: "\(job.metadata.id)")
            _ = try await rig.wait(try #require(created))
            let copy = try await OpenCopy(agent, job)
            let start = try await rig.want(job.metadata.id, .startMachine) { $0.startRequest += 1 }
            let error = try await rig.wait(try #require(start)).status.error
            #expect(error?.code == .conflict && error?.message.contains("still in use by covey cp") == true)
            try await copy.finish()
            try await rig.want(job.metadata.id, .startMachine) { $0.startRequest += 1 }
            try await rig.wait(job.metadata.id, "rerun") { $0?.status.runGeneration == 2 && $0?.status.exitCode == 3 }
            #expect(rig.host.violations().isEmpty)
        }
    }

    @Test("deleting the VM fails the copy and leaves nothing")
    func delete() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let job = try await rig.finishedJob()
            let copy = try await OpenCopy(agent, job)
            try await rig.want(job.metadata.id, .deleteMachine) { $0.markDeleted(because: .requested) }
            try await rig.wait(job.metadata.id, "gone") { $0 == nil }
            #expect(await copy.failure()?.message == "the VM was deleted during the copy")
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test("a volume that a copy writes to is not snapshotted")
    func volume() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let (data, creation) = try await rig.repositories.volumes.create(
                .standard, name: "data", spec: VolumeSpec(size: .mebibytes(16)), node: rig.node, requestID: "data")
            #expect(try await rig.wait(creation).status.state == .succeeded)
            let mount = VolumeMount(volume: "data", volumeID: data.metadata.id, path: "/data", readOnly: false)
            let copy = try await OpenCopy(agent, try await rig.finishedJob(volumes: [mount]))
            let (_, snapshot) = try await rig.repositories.volumes.create(
                .standard, name: "copy", spec: VolumeSpec(size: .mebibytes(16), source: data.metadata.id),
                node: rig.node, requestID: "copy")
            #expect(try await rig.wait(snapshot).status.error?.message == "volume data is in use by covey cp")
            try await copy.finish()
        }
    }

    @Test("a failed boot and a path that is on no disk are reported, and the next copy works")
    func failures() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let job = try await rig.finishedJob()
            rig.host.fail("launch", times: 1, with: CoveyError(.exhausted, "no memory"))
            #expect(try await OpenCopy(agent, job).failure()?.code == .exhausted)
            let refusal = try await OpenCopy(agent, job, path: "/etc/../dev/shm/x").failure()
            #expect(refusal?.message == "vm job is stopped, and /dev is mounted only while it runs")
            #expect(try await rig.leftovers() == ["vms/\(job.metadata.id)"])
            try await OpenCopy(agent, job).finish()
        }
    }

    @Test("a suspended VM is refused with the command that resumes it")
    func suspended() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let (machine, made) = try await rig.create("web")
            _ = try await rig.wait(made)
            try await rig.want(machine.metadata.id, .suspendMachine) { spec in
                spec.wanted = .stopped
                spec.suspends = true
            }
            try await rig.wait(machine.metadata.id, "suspended") { $0?.status.phase == .stopped }
            #expect(try await OpenCopy(agent, machine).failure()?.remedy == "resume it, then copy: covey vm resume web")
        }
    }
}
