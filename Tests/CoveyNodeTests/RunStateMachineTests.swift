import CoveyGuestProtocol
import CoveyModel
import CoveyVMM
import Testing

@testable import CoveyNode

/// Step n of a history happens at second n.
@Suite struct RunStateMachineTests {
    enum Step: Sendable {
        case on(RunStateMachine.Event)
        case note(RunStateMachine.Fact)

        static func guest(_ event: GuestEvent) -> Step { .on(.guest(event)) }
        static func vmm(_ event: VMMEvent) -> Step { .on(.vmm(event)) }
        static func stop(mode: StopMode = .graceful, _ end: RunEnd = .stopped, grace: Int = 10) -> Step {
            .on(.stopRequested(mode, because: end, grace: .seconds(grace)))
        }
        static func loaded(wasReady: Bool = false) -> Step {
            .on(.recordLoaded(isReady: false, wasReady: wasReady, waitingFor: "init"))
        }
        static let awaitsInit = Step.note(.awaits(.initSystem))
        static let launched = Step.note(.cpusStarted(at: .zero))
    }

    struct Row<Expected: Sendable>: Sendable, CustomTestStringConvertible {
        let testDescription: String
        let steps: [Step]
        let expected: Expected

        init(_ name: String, _ steps: [Step], _ expected: Expected) {
            (testDescription, self.steps, self.expected) = (name, steps, expected)
        }
    }

    private func play(_ steps: [Step]) -> (state: RunStateMachine, effects: [RunStateMachine.Effect]) {
        var state = RunStateMachine(at: .zero)
        var effects: [RunStateMachine.Effect] = []
        for (second, step) in steps.enumerated() {
            switch step {
            case .on(let event): effects = state.on(event, at: .seconds(second))
            case .note(let fact): state.note(fact, at: .seconds(second))
            }
        }
        return (state, effects)
    }

    static let error = CoveyError(.corrupt, "bad frame")
    static let ready: [RunStateMachine.Effect] = [.notifyWaiters, .storeReady([])]
    static let starting: [RunStateMachine.Effect] = [.notifyWaiters, .storeStarting("init")]
    static let kill: [RunStateMachine.Effect] = [.wake(after: .seconds(5)), .shutDownGuest(grace: .zero)]
    static let transitions: [Row<[RunStateMachine.Effect]>] = [
        Row("started", [.guest(.started)], [.loadRecord(isReady: false)]),
        Row("ready before started", [.guest(.ready)], [.loadRecord(isReady: true)]),
        Row("nothing to wait for", [.loaded()], ready),
        Row("init to wait for", [.awaitsInit, .loaded()], starting),
        Row("an adopted run stays ready", [.awaitsInit, .loaded(wasReady: true)], ready),
        Row("a new run is not ready", [.launched, .awaitsInit, .loaded(wasReady: true)], starting),
        Row("ready twice", [.loaded(), .guest(.ready)], []),
        Row("ready after a failed write", [.loaded(), .note(.readyNotStored), .guest(.started)], ready),
        Row("reconnected, not ready", [.awaitsInit, .loaded(), .on(.reconnected(isReady: false))], []),
        Row("reconnected, ready", [.awaitsInit, .loaded(), .on(.reconnected(isReady: true))], ready),
        Row("probe fails", [.awaitsInit, .loaded(), .guest(.notReady("x"))], [.storeProbeFailure("not ready yet: x")]),
        Row(
            "probe fails early", [.awaitsInit, .guest(.notReady("x")), .loaded()],
            [.notifyWaiters, .storeStarting("not ready yet: x")]),
        Row("probe fails once ready", [.loaded(), .guest(.notReady("x"))], []),
        Row("stop", [.stop()], [.storeStopping, .wake(after: .seconds(10)), .shutDownGuest(grace: .seconds(10))]),
        Row("kill", [.stop(mode: .kill)], [.storeStopping] + kill),
        Row("power-off", [.stop(mode: .powerOff)], [.storeStopping, .kill]),
        Row("no grace period", [.stop(grace: 0)], [.storeStopping] + kill),
        Row("stop twice", [.stop(), .stop()], [.wake(after: .seconds(9))]),
        Row("grace period over", [.stop(grace: 1), .stop()], kill),
        Row("a full disk stops the time", [.stop(grace: 1), .vmm(.diskFull), .stop()], [.wake(after: .seconds(4))]),
        Row(
            "a stalled stop tries again", [.stop(grace: 1), .vmm(.diskFull)] + Array(repeating: .stop(), count: 5),
            [.resumeGuest, .wake(after: .seconds(4))]),
        Row("a stalled stop can be killed", [.stop(), .vmm(.diskFull), .stop(mode: .kill)], kill),
        Row("a host's shutdown does not wait", [.stop(.hostDown, grace: 1), .vmm(.diskFull), .stop(.hostDown)], kill),
        Row("kill during a stop", [.stop(), .stop(mode: .kill)], kill),
        Row("stop during a kill", [.stop(mode: .kill), .stop()], [.wake(after: .seconds(4))]),
        Row("no response to a kill", Array(repeating: .stop(mode: .kill), count: 6), [.kill]),
        Row(
            "time to flush", [.stop(mode: .kill), .guest(.poweringOff(reason: "")), .stop(mode: .kill)],
            [.wake(after: .seconds(13))]),
        Row(
            "flush too slow", [.guest(.poweringOff(reason: ""))] + Array(repeating: .stop(mode: .kill), count: 16),
            [.kill]),
        Row("power-off during a kill", [.stop(mode: .kill), .stop(mode: .powerOff)], [.kill]),
        Row("power-off twice", [.stop(mode: .powerOff), .note(.killed), .stop(mode: .powerOff)], []),
        Row("channel closes during boot", [.vmm(.guestChannel(open: false))], []),
        Row("channel closes during a stop", [.loaded(), .stop(), .vmm(.guestChannel(open: false))], []),
        Row(
            "agent exits", [.loaded(), .vmm(.guestChannel(open: false))],
            [
                .closeSession, .forgetSession, .notifyWaiters, .storeUnreachable(RunStateMachine.agentExited),
                .awaitAgent,
            ]),
        Row("session fails", [.guest(.ended(error))], [.forgetSession, .notifyWaiters, .storeUnreachable(error)]),
        Row("session fails during a stop", [.stop(), .guest(.ended(error))], [.forgetSession, .notifyWaiters]),
        Row("OOM kill", [.guest(.outOfMemory("x"))], [.storeOOMKill("x")]),
        Row("paused", [.vmm(.paused)], [.pauseLink(true)]),
        Row("resumed", [.vmm(.paused), .vmm(.resumed)], [.pauseLink(false)]),
        Row("VMM exits", [.vmm(.exited(.signalled(9)))], [.finish(.signalled(9))]),
    ]

    @Test("the last event of a history has these effects", arguments: transitions)
    func effects(row: Row<[RunStateMachine.Effect]>) { #expect(play(row.steps).effects == row.expected) }

    static let ends: [Row<RunEnd>] = [
        Row("no event", [], .vmmDied),
        Row("reset", [.vmm(.guestReset)], .crashed),
        Row("clean reset", [.guest(.goingDown), .vmm(.guestReset)], .rebooted),
        Row("power-off", [.vmm(.guestPoweredOff)], .poweredOff),
        Row("power-off reported as a reset", [.guest(.poweringOff(reason: "")), .vmm(.guestReset)], .poweredOff),
        Row("main process exits", [.note(.mainExited(1)), .guest(.poweringOff(reason: ""))], .programExited),
        Row("reboot", [.guest(.rebooting), .note(.mainExited(1)), .guest(.poweringOff(reason: ""))], .rebooted),
        Row("health restart", [.stop(.unhealthy), .guest(.rebooting)], .unhealthy),
        Row("stop during a health restart", [.stop(.unhealthy), .stop()], .stopped),
    ]

    @Test("a history explains why the VMM exited", arguments: ends)
    func end(row: Row<RunEnd>) { #expect(play(row.steps).state.end(.exited(1)) == row.expected) }

    @Test("only a kill or a deletion interrupts a save, and nothing cancels a stop")
    func constraints() {
        let spec = MachineSpec(image: "busybox")
        let actions: [MachineAction] = [.pause, .expire, .stop(.graceful), .stop(.kill), .delete]
        func allowed(after steps: [Step]) -> [MachineAction] { actions.map { play(steps).state.constrain($0, spec) } }
        #expect(allowed(after: []) == actions)
        #expect(allowed(after: [.note(.saving(true))]) == [.nothing, .nothing, .nothing, .stop(.powerOff), .delete])
        var stopping = actions
        stopping[0] = .stop(.graceful, because: .unhealthy)
        #expect(allowed(after: [.stop(.unhealthy)]) == stopping)
    }

    @Test("repeated pause and resume events count once")
    func pauses() {
        #expect(play([.vmm(.paused), .vmm(.paused), .vmm(.resumed), .vmm(.resumed)]).state.pausedFor == .seconds(2))
    }

    @Test("the timeline is measured from the agent's first connection")
    func timeline() {
        let connected = Step.note(.agentConnected(version: "1", startup: .milliseconds(300)))
        let effects = play([.launched, connected, connected, .awaitsInit, .loaded(), .guest(.ready)]).effects
        let stages = [
            TimelineStage(stage: "kernel", milliseconds: 700), TimelineStage(stage: "agent", milliseconds: 300),
            TimelineStage(stage: "init", milliseconds: 1000), TimelineStage(stage: "ready", milliseconds: 3000),
        ]
        #expect(effects == [.notifyWaiters, .storeReady(stages)])
    }
}
