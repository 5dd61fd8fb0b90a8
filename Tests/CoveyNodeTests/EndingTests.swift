import CoveyControl
import CoveyGuestProtocol
import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import CoveyVMM
import Logging
import Testing

@testable import CoveyNode

@Suite("Ending a VM", .timeLimit(.minutes(10))) struct EndingTests {
    /// Every way in which Covey ends a VM that has written to a volume.
    enum Way: CaseIterable, Sendable {
        case stop, stopIgnored, stopWithoutTimeout, restart, suspend, suspendPaused, hostShutdown, cancelledStart
        case kill, killPaused, killDuringStop, forcedRemoval, gracefulRemoval, powerOff
        case expiry, idleStop, preemption, failedHealthCheck
        case taskExit, taskTimeout, taskCancel, taskRemoval, parentCancel

        /// What the guest must have done.
        var steps: [SimulatedHost.GuestStep] {
            switch self {
            case .stop, .stopIgnored, .restart, .hostShutdown, .cancelledStart, .killDuringStop, .gracefulRemoval,
                .expiry, .idleStop, .preemption, .failedHealthCheck, .taskExit, .taskTimeout, .taskCancel, .taskRemoval,
                .parentCancel:
                [.stopSignal, .flush]
            case .stopWithoutTimeout, .suspend, .suspendPaused, .kill, .forcedRemoval: [.flush]
            case .killPaused: [.flush, .flush]
            case .powerOff: []
            }
        }

        var isTask: Bool { [.taskExit, .taskTimeout, .taskCancel, .taskRemoval, .parentCancel].contains(self) }
    }

    /// The files that ask for the end of a VM, and the way that each takes; nil if its VMs have no writable storage.
    static let callers: [String: Way?] = [
        "VirtualMachineService": .stop, "VirtualMachineService+Life": .suspend, "HostShutdown": .hostShutdown,
        "OperationsHook": .cancelledStart, "MachineLife": .expiry, "IdleHook": .idleStop,
        "ReservationHook": .preemption,
        "MigrationJob": .restart, "AttemptHook": .taskExit, "TaskSteps": .taskCancel,
        "CommandExecHook": .gracefulRemoval, "StackApplication": .gracefulRemoval,
        "WorkspaceCloseCommand": .gracefulRemoval, "WorkspaceOpening": .forcedRemoval,
        "VMRemoveCommand": .forcedRemoval, "MachineRun": .forcedRemoval, "VMKillCommand": .kill, "VMStopCommand": .stop,
        "VMRestartCommand": .stop, "ContainerRoutes": .forcedRemoval, "LifecycleRoutes": .stop,
        "Sandbox+Life": .stop, "ControlCall": .forcedRemoval, "Sandboxes": .forcedRemoval,
        "TemplateStart": .forcedRemoval, "ServiceActions": .stop,
        "Successors": .gracefulRemoval, "Volumes+Swapping": .stop, "Stacks+Removal": .gracefulRemoval,
        "MachineSleep": .suspend,
        // The VM of a verification or of a failed restore is deleted with its volumes.
        "BackupRestore": .powerOff,
        // Copies of a snapshot or a fork.
        "PoolController": nil, "ForkCopies": nil, "MachineRun+Pool": nil,
        // VMs without a run.
        "MachineActions": nil, "UnboundMachines": nil, "VMPruneCommand": nil,
        "RestoreCorrection+Machines": nil, "MachineClaims": nil, "ServiceContext+Sleep": nil,
        // It declares `markDeleted`.
        "MachineSpec": nil,
        // Other resources.
        "Volumes+Removal": nil, "Snapshots": nil, "Tasks": nil, "ServicesService": nil, "ServicesClient": nil,
    ]

    @Test("all code that asks for the end of a VM has a row")
    func coverage() throws {
        let marks = [
            "deleting = true", "markDeleted(because: .", "markDeleted(because: reason", "wanted = .stopped",
            "= (.stopped,", "restartRequest +", "client.machines.delete(",
            "client.machines.kill(", "client.machines.stop(",
        ]
        func files(_ path: String) throws -> [String] {
            guard try FileFacts(path).kind == .folder else { return path.hasSuffix(".swift") ? [path] : [] }
            return try listFolder(path).filter { $0 != "Generated" }.flatMap { try files("\(path)/\($0)") }
        }
        let found = try files("Sources").filter { path in
            let text = String(decoding: try readFile(path, limit: 1 << 20), as: UTF8.self)
            return marks.contains { text.contains($0) }
        }.compactMap { $0.split(separator: "/").last.map { String($0.dropLast(6)) } }
        #expect(Set(found).symmetricDifference(Self.callers.keys) == [])
    }

    @Test("an unsynced write to a volume is flushed, except by a power-off", arguments: Way.allCases)
    func flushes(_ way: Way) async throws {
        try await Rig.with { rig in
            try await rig.repositories.nodes.register(.simulated("n", id: rig.node))
            try rig.start(
                faults: FaultPoints { point in
                    guard point == "task.started" else { return }
                    for process in rig.host.processes.values { rig.host.write(in: process.plan.machine) }
                })
            let mount = try await volume(rig)
            let id = way.isTask ? try await endTask(way, mount, rig) : try await endMachine(way, mount, rig)
            try await rig.eventually("the VMM has exited") { rig.host.ledger.contains(.ended(id, 1)) }
            #expect(rig.host.guestSteps(id) == way.steps)
        }
    }

    @Test("a kill flushes a root disk only if that outlives the VM", arguments: [false, true])
    func rootDisk(isRemoved: Bool) async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig) { $0.removeWhenStopped = isRemoved }
            try await rig.want(id, .killMachine) { ($0.wanted, $0.stopMode) = (.stopped, .kill) }
            try await rig.eventually("the VMM has exited") { rig.host.living(id).isEmpty }
            #expect(rig.host.guestSteps(id) == (isRemoved ? [] : [.flush]))
        }
    }

    @Test("a guest that hangs is powered off five seconds after a forced removal")
    func hung() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let mount = try await volume(rig)
            let id = try await running(rig, "hang") { $0.volumes = [mount] }
            try await rig.want(id, .deleteMachine) {
                $0.wanted = .stopped; $0.stopMode = .kill; $0.markDeleted(because: .requested)
            }
            try await rig.eventually("the kill has begun") { rig.current?.worker(id)?.vm.run?.state.stop != nil }
            try await rig.wait(id, "stopping") { $0?.status.phase == .stopping }
            time.clock.advance(by: .seconds(5))
            rig.current?.lookAtAll()
            try await rig.wait(id, "gone") { $0 == nil }
            #expect(rig.host.living(id).isEmpty)
        }
    }

    /// Stands in for a request to a slow guest, which holds the worker until its session is closed.
    private struct SlowRequest: ReconcileHook {
        let vm: MachineContext
        let entered: AsyncStream<Void>.Continuation

        func reconcile(_ machine: VirtualMachine) async throws {
            guard machine.spec.description == "slow", !machine.spec.deleting, let link = vm.run?.link,
                let session = link.session as? SimulatedSession
            else { return }
            entered.finish()
            while link.session as? SimulatedSession === session { try await Task.sleep(for: .milliseconds(5)) }
        }
    }

    @Test("a forced removal does not wait for a request to a slow guest")
    func slow() async throws {
        try await Rig.with { rig in
            let (entries, entered) = AsyncStream<Void>.makeStream()
            try rig.start(hooks: { [SlowRequest(vm: $0, entered: entered)] })
            let id = try await running(rig)
            _ = try await rig.repositories.machines.updateSpec(id) { $0.description = "slow" }
            try await entries.end()
            try await rig.want(id, .deleteMachine) {
                $0.wanted = .stopped; $0.stopMode = .kill; $0.markDeleted(because: .requested)
            }
            try await rig.wait(id, "gone") { $0 == nil }
        }
    }

    @Test("the next daemon completes a graceful removal")
    func adoption() async throws {
        try await Rig.with { rig in
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: "stop.recorded") { died.finish() })
            let mount = try await volume(rig)
            let id = try await running(rig) { ($0.volumes, $0.stopTimeoutMilliseconds) = ([mount], 600_000) }
            try await rig.want(id, .deleteMachine) {
                $0.wanted = .stopped; $0.markDeleted(because: .requested)
            }
            try await deaths.end()
            await rig.kill()
            try rig.start()
            try await rig.wait(id, "gone") { $0 == nil }
            #expect(rig.host.guestSteps(id).last == .flush)
        }
    }

    @Test("a snapshot flushes the guest first, and fails if it cannot")
    func snapshot() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            rig.host.fail("flush", times: 1, with: CoveyError(.deadline, "too slow"))
            for (name, state) in [("one", OperationState.failed), ("two", .succeeded)] {
                let made = try await rig.repositories.snapshots.create(
                    of: id, name: name, drivers: [.qemu], requestID: name)
                #expect(try await rig.wait(made.operation).status.state == state)
            }
            #expect(rig.host.guestSteps(id) == [.flush])
        }
    }

    private func volume(_ rig: Rig) async throws -> VolumeMount {
        let made = try await rig.repositories.volumes.create(
            .standard, name: "data", spec: VolumeSpec(size: .mebibytes(16)), node: rig.node, requestID: "volume")
        _ = try await rig.wait(made.operation)
        return VolumeMount(volume: "data", volumeID: made.volume.metadata.id, path: "/data", readOnly: false)
    }

    /// A VM with an unsynced write.
    private func running(_ rig: Rig, _ program: String = "sleep", _ change: (inout MachineSpec) -> Void = { _ in })
        async throws -> MachineID
    {
        let (machine, created) = try await rig.create("web", program: [program], change)
        #expect(try await rig.wait(created).status.state == .succeeded)
        rig.host.write(in: machine.metadata.id)
        return machine.metadata.id
    }

    private func endMachine(_ way: Way, _ mount: VolumeMount, _ rig: Rig) async throws -> MachineID {
        let id = try await running(rig, way == .stopIgnored || way == .killDuringStop ? "deaf" : "sleep") { spec in
            (spec.volumes, spec.stopTimeoutMilliseconds) = ([mount], 600_000)
            if way == .failedHealthCheck { spec.health = HealthCheck(Probe(.tcp(port: 80)), action: .restart) }
        }
        func change(_ body: @escaping @Sendable (inout MachineSpec) -> Void) async throws {
            _ = try await rig.repositories.machines.updateSpec(id) { body(&$0) }
        }
        switch way {
        case .stop: try await change { $0.wanted = .stopped }
        case .stopIgnored: try await change { ($0.wanted, $0.stopTimeoutMilliseconds) = (.stopped, 1000) }
        case .stopWithoutTimeout: try await change { ($0.wanted, $0.stopTimeoutMilliseconds) = (.stopped, 0) }
        case .restart: try await change { $0.restartRequest += 1 }
        case .suspend: try await change { ($0.wanted, $0.suspends) = (.stopped, true) }
        case .suspendPaused:
            try await change { $0.wanted = .paused }
            try await rig.wait(id, "paused") { $0?.status.phase == .paused }
            try await change { ($0.wanted, $0.suspends) = (.stopped, true) }
        case .hostShutdown: try await change { $0.hold = HostHold(boot: rig.host.bootID, grace: .seconds(600)) }
        case .cancelledStart:
            // Without an agent the operation stays open.
            await rig.kill()
            let start = try #require(try await rig.want(id, .startMachine) { _ in })
            _ = try await rig.repositories.operations.requestCancel(start.metadata.id)
            try rig.start()
        case .kill, .killPaused, .killDuringStop:
            if way != .kill {
                try await change { $0.wanted = way == .killPaused ? .paused : .stopped }
                try await rig.wait(id, "not running") { $0?.status.phase != .running }
                try await rig.eventually("the signal") { way == .killPaused || rig.host.guestSteps(id) != [] }
            }
            if way == .killPaused { rig.host.write(in: id) }
            try await change { ($0.wanted, $0.stopMode) = (.stopped, .kill) }
        case .forcedRemoval:
            try await change {
                $0.wanted = .stopped; $0.stopMode = .kill; $0.markDeleted(because: .requested)
            }
        case .gracefulRemoval: try await change { $0.markDeleted(because: .requested) }
        case .powerOff: try await change { ($0.wanted, $0.stopMode) = (.stopped, .powerOff) }
        case .expiry: try await change { $0.expiresAt = Rig.now() }
        case .idleStop: try await change { $0.idleStopMilliseconds = 60 }
        case .preemption:
            try await rig.eventually("evicted") { try await rig.repositories.placements.evict(id, on: rig.node) }
        case .failedHealthCheck:
            try await rig.eventually("the guest has its probe") { rig.host.guestProbe("vm-\(id)-1") != nil }
            rig.host.setHealth("vm-\(id)-1", GuestHealth(isWell: false, reason: "down", output: ""))
        case .taskExit, .taskTimeout, .taskCancel, .taskRemoval, .parentCancel: Issue.record("\(way) needs a task")
        }
        return id
    }

    private func endTask(_ way: Way, _ mount: VolumeMount, _ rig: Rig) async throws -> MachineID {
        var spec = TaskSpec(
            program: Program(arguments: [way == .taskExit ? "exit" : "sleep"]),
            machine: MachineSpec(image: "busybox", ready: .agent, stopTimeout: .seconds(600)))
        (spec.machine.imageID, spec.machine.kernelID) = (rig.image.metadata.id, rig.kernel.metadata.id)
        spec.machine.volumes = [mount]
        if way == .taskTimeout { spec.options.timeoutMilliseconds = 50 }
        // A schedule replaces its last run as an array cancels its tasks.
        if way == .parentCancel { spec.options.count = 1 }
        let task = try await rig.repositories.tasks.create(.standard, name: "t", spec: spec, requestID: "t").metadata.id
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                try await TaskController(rig.repositories, node: rig.node, now: Rig.now, logger: logger).run()
            }
            defer { group.cancelAll() }
            if way != .taskExit, way != .taskTimeout {
                try await rig.eventually("the command has written") { rig.host.hasUnsyncedWrites }
                try await rig.repositories.tasks.cancel(task, deletes: way == .taskRemoval)
            }
            try await rig.eventually("the VMM has exited") {
                rig.host.ledger.contains { if case .ended = $0 { true } else { false } }
            }
        }
        guard case .launched(let id, _)? = rig.host.ledger.first else { throw CancellationError() }
        return id
    }
}
