import CoveyGuestProtocol
import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import CoveyVMM
import Synchronization
import Testing

@testable import CoveyNode

private final class Trace: Sendable {
    private let entries = Mutex<[String]>([])
    var all: [String] { entries.withLock { $0 } }
    func add(_ entry: String) { entries.withLock { $0.append(entry) } }
}

/// A feature that the agent knows nothing about: it changes the launch, audits a ready VM once, and cleans up.
private final class AuditJob: MachineJob, PrestartHook, ReconcileHook, PoststopHook {
    let vm: MachineContext
    let task = JobTask()
    private let trace: Trace
    private let audit: @Sendable () async throws -> String

    init(_ vm: MachineContext, _ trace: Trace, audit: @escaping @Sendable () async throws -> String) {
        (self.vm, self.trace, self.audit) = (vm, trace, audit)
    }

    func prestart(_ launch: inout Launch) {
        trace.add("prestart")
        launch.undo.add { [trace] in trace.add("undo") }
        launch.plan.kernelArguments.append("audit=1")
    }

    func reconcile(_ machine: VirtualMachine) {
        if vm.run?.state.isReady == true, !isRunning, machine.status.condition("Audited") == nil { launch(audit) }
    }

    func finish(_ result: Result<String, CoveyError>) async throws {
        trace.add("finish")
        switch result {
        case .success(let report): try await vm.setCondition("Audited", .yes, reason: "Passed", report)
        case .failure(let error): try await vm.setCondition("Audited", .no, reason: "Failed", error.message)
        }
    }

    func poststop(_ handle: MachineHandle) { trace.add("poststop") }
}

/// Rebinds the VM in the middle of its start.
private struct RebindingHook: PrestartHook {
    let rig: Rig
    let trace: Trace

    func prestart(_ launch: inout Launch) async throws {
        try await rig.store.rebind(launch.plan.machine, from: rig.node, to: Rig.ids.next(Node.self))
        trace.add(try await rig.stored(about: launch.plan.machine))
    }
}

extension Rig {
    /// A VM's record, events and operations.
    fileprivate func stored(about id: MachineID) async throws -> String {
        let machine = try await repositories.machines.get(id)
        let events = try await repositories.events.list(.standard).items.filter { $0.targetID == "\(id)" }
        let operations = try await repositories.operations.list().items.filter { $0.spec.targetID == "\(id)" }
        return "\(machine.metadata.revision) \(machine.status) \(events) \(operations)"
    }

    fileprivate func delete(_ id: MachineID) async throws {
        try await want(id, .deleteMachine) { $0.markDeleted(because: .requested) }
        try await wait(id, "gone") { $0 == nil }
    }
}

@Suite(.timeLimit(.minutes(10))) struct HookTests {
    @Test("a new feature is one type and one registration", arguments: [true, false])
    func feature(passes: Bool) async throws {
        try await Rig.with { rig in
            let trace = Trace()
            let result: Result<String, CoveyError> =
                passes ? .success("clean") : .failure(CoveyError(.failure, "dirty"))
            try rig.start(hooks: { [AuditJob($0, trace) { try result.get() }] })
            let id = try await rig.create("web").machine.metadata.id
            let audited = try await rig.wait(id, "audited") { $0?.status.condition("Audited") != nil }
            #expect(audited?.status.condition("Audited")?.message == (passes ? "clean" : "dirty"))
            #expect(rig.host.living(id).first?.plan.kernelArguments == ["audit=1"])
            try await rig.delete(id)
            #expect(trace.all == ["prestart", "finish", "poststop"])
        }
    }

    @Test("a failed launch runs a hook's undo")
    func undo() async throws {
        try await Rig.with { rig in
            let trace = Trace()
            rig.host.fail("launch", times: 1, with: CoveyError(.exhausted, "no memory"))
            try rig.start(hooks: { [AuditJob($0, trace) { "clean" }] })
            #expect(try await rig.wait(try await rig.create("web").operation).status.error?.code == .exhausted)
            #expect(trace.all.starts(with: ["prestart", "undo"]))
        }
    }

    @Test("a deletion cancels and awaits a job before the cleanup, and discards its result")
    func cancellation() async throws {
        try await Rig.with { rig in
            let trace = Trace()
            let audit: @Sendable () async throws -> String = {
                trace.add("running")
                do { try await ManualClock().sleep(for: .seconds(1)) } catch { trace.add("cancelled") }
                return "late"
            }
            try rig.start(hooks: { [AuditJob($0, trace, audit: audit)] })
            let id = try await rig.create("web").machine.metadata.id
            try await rig.eventually("the job") { trace.all.contains("running") }
            try await rig.delete(id)
            await rig.kill()
            #expect(trace.all == ["prestart", "running", "cancelled", "poststop"])
        }
    }
}

@Suite(.timeLimit(.minutes(10))) struct RebindingTests {
    @Test("a start is undone if the VM is rebound meanwhile, and writes no status, event or operation")
    func duringStart() async throws {
        try await Rig.with { rig in
            let trace = Trace()
            let agent = try rig.start(hooks: { _ in [RebindingHook(rig: rig, trace: trace)] })
            let id = try await rig.create("web").machine.metadata.id
            try await rig.eventually("the worker's exit") { !trace.all.isEmpty && agent.worker(id) == nil }
            let stored = try await rig.stored(about: id)
            #expect(trace.all == [stored])
            #expect(try await rig.leftovers() == ["vms/\(id)"])
        }
    }

    @Test("the old node neither reports the exit of a rebound VM nor restarts it")
    func whileRunning() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let (machine, creation) = try await rig.create("web") { $0.restart = .always }
            let id = machine.metadata.id
            _ = try await rig.wait(creation)
            try await rig.store.rebind(id, from: rig.node, to: Rig.ids.next(Node.self))
            let before = try await rig.stored(about: id)
            rig.host.terminate("vm-\(id)-1")
            try await rig.eventually("the worker's exit") { agent.worker(id) == nil }
            #expect(try await rig.stored(about: id) == before)
            #expect(rig.host.living(id).isEmpty)
        }
    }
}
