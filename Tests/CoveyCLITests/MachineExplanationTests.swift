import CoveyAPI
import CoveyModel
import Testing

@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct MachineExplanationTests {
    private let ids = IdentifierSource(time: { Timestamp(milliseconds: 0) })

    private func machine(_ phase: MachinePhase, _ change: (inout VirtualMachine) -> Void = { _ in }) -> VirtualMachine {
        var machine = VirtualMachine(
            metadata: Metadata(
                id: ids.next(), name: "web", tenant: "default", createdAt: Timestamp(milliseconds: 0)),
            spec: MachineSpec(image: "x"), status: MachineStatus(phase: phase))
        change(&machine)
        return machine
    }

    private func condition(_ type: ConditionType, _ state: Condition.State, _ reason: String, _ message: String)
        -> Condition
    {
        Condition(type: type, state: state, reason: reason, message: message, since: Timestamp(milliseconds: 0))
    }

    private func lines(_ explanation: MachineExplanation) -> [String] {
        explanation.text.split(separator: "\n").map { String($0) }
    }

    @Test("a machine that runs and is not ready says what that waits for")
    func waiting() {
        let waiting = machine(.running) { machine in
            machine.spec.ready = .probe
            machine.spec.readyProbe = Probe(.tcp(port: 80))
            machine.status.conditions = [condition("Ready", .no, "ProbeFails", "not ready yet: nobody listens")]
        }
        #expect(
            lines(MachineExplanation(waiting, operations: [], events: [])) == [
                "web is running: it is not ready yet", "desired: running", "ready when: tcp:80 succeeds",
                "Ready is false: ProbeFails: not ready yet: nobody listens",
                "hint: check the console log: covey logs --console web",
            ])
    }

    @Test("of one that is ready only what is not as wished is said")
    func ready() throws {
        let ready = machine(.running) { machine in
            machine.status.conditions = [
                condition("Ready", .yes, "Started", "the machine is ready"),
                condition("RestartNeeded", .yes, "SpecChanged", "cpus waits for the next start"),
            ]
        }
        let explanation = MachineExplanation(ready, operations: [], events: [])
        #expect(
            lines(explanation) == [
                "web is running: it is ready", "desired: running",
                "RestartNeeded is true: SpecChanged: cpus waits for the next start",
            ])
        let json = try ModelPrinter.object(explanation, .json)
        #expect(json.contains("\"phase\": \"running\"") && !json.contains("remedy") && !json.contains("lastError"))
    }

    @Test("one that crashed says why, how often it was started again, and when it is the next time")
    func crashed() {
        let crashed = machine(.failed) { machine in
            machine.spec.restart = .always
            machine.status.lastEnd = .crashed
            machine.status.endedAt = Timestamp(milliseconds: 0)
            machine.status.restarts = 2
            machine.status.lastError = CoveyError(.failure, "a kernel panic", remedy: "read its console")
        }
        #expect(
            lines(MachineExplanation(crashed, operations: [], events: [])) == [
                "web is failed: the guest crashed", "desired: running",
                "restarts: 2 by policy always, next at 1970-01-01T00:00:04Z", "last error: a kernel panic",
                "  read its console", "hint: start it: covey vm start web",
            ])
        var stopped = crashed
        stopped.spec.wanted = .stopped
        #expect(MachineExplanation(stopped, operations: [], events: []).restartsAt == nil)
    }

    @Test("one whose image or kernel is still being made waits for that, whether it has run or not")
    func unmade() {
        let now = Timestamp(milliseconds: 0)
        var image = Image(
            metadata: Metadata(id: ids.next(), name: "debian", tenant: "default", createdAt: now),
            spec: ImageSpec(source: .builtIn), status: ImageStatus())
        let kernel = Kernel(
            metadata: Metadata(id: ids.next(), name: "6.1", tenant: "default", createdAt: now),
            spec: KernelSpec(source: "debian", isDefault: true), status: KernelStatus(state: .building))
        for phase in [MachinePhase.pending, .stopped] {
            let waiting = machine(phase) { machine in
                machine.spec.imageID = image.metadata.id
                machine.spec.kernelID = kernel.metadata.id
            }
            for (state, awaited) in [(ArtifactState.building, "image debian"), (.ready, "kernel 6.1")] {
                image.status.state = state
                let explanation = MachineExplanation(
                    waiting, images: [image], kernels: [kernel], operations: [], events: [])
                #expect(explanation.reason == "the node is waiting for \(awaited) to be ready")
                #expect(explanation.remedy == nil)
            }
        }
        let pending = MachineExplanation(
            machine(.pending), images: [image], kernels: [kernel], operations: [], events: [])
        #expect(pending.reason == "it is waiting for the scheduler")
    }

    @Test("what is under way and the newest events are its own")
    func happening() {
        let starting = machine(.starting)
        let (id, now) = (starting.metadata.id.description, Timestamp(milliseconds: 0))
        func operation(_ target: String, _ state: OperationState) -> Operation {
            var status = OperationStatus(state: state)
            status.stages = [OperationStage(name: "image", state: .done), OperationStage(name: "vmm", state: .running)]
            return Operation(
                metadata: Metadata(id: ids.next(), name: "x", tenant: "default", createdAt: now),
                spec: OperationSpec(
                    kind: .startMachine, target: ResourceReference("vm", "web"), targetID: target, generation: 1,
                    requestID: "", node: nil), status: status)
        }
        let events = (1...7).map { number in
            Event(
                metadata: Metadata(id: ids.next(), name: "x", tenant: "default", createdAt: now),
                target: ResourceReference("vm", "web"), targetID: id, reason: .restarting, message: "restart \(number)",
                count: number == 7 ? 3 : 1, firstSeen: now, lastSeen: now)
        }
        let own = operation(id, .running)
        let explanation = MachineExplanation(
            starting, operations: [own, operation(id, .failed), operation("another", .running)], events: events)
        #expect(explanation.operation == own)
        #expect(explanation.events.map(\.message) == (3...7).map { "restart \($0)" })
        let lines = lines(explanation)
        #expect(lines.contains("in progress: startMachine, at vmm"))
        #expect(lines.contains("  1970-01-01T00:00:00Z  restarting (3 times)  restart 7"))
        #expect(lines.last == "hint: follow the progress: covey operation watch \(own.metadata.id)")
    }
}
