import CoveyModel
import CoveyNode
import Testing

@Suite(.timeLimit(.minutes(10))) struct PlannerTests {
    @Test(
        "a start is fulfilled by the run that is there, but not by one that is about to end: the next one begins then")
    func startAtTheEnd() {
        let planner = MachinePlanner()
        var spec = MachineSpec(image: "busybox")
        spec.startRequest = 2
        var status = MachineStatus(phase: .running)
        (status.observedStart, status.runGeneration) = (1, 1)
        let now = Timestamp(milliseconds: 0)
        #expect(planner.next(spec, status, presence: .alive(paused: false), now: now) == .acknowledgeStart)
        #expect(planner.next(spec, status, presence: .alive(paused: false, ending: true), now: now) == .nothing)
        status.phase = .stopped
        status.lastEnd = .programExited
        #expect(planner.next(spec, status, presence: .none, now: now) == .start(.requested))
    }

    @Test("a run whose memory is kept is only ever ended, whatever is wanted of it")
    func kept() {
        let planner = MachinePlanner()
        let now = Timestamp(milliseconds: 0)
        var spec = MachineSpec(image: "busybox")
        var status = MachineStatus(phase: .running)
        status.runGeneration = 3
        status.suspended = SuspendedRun(runGeneration: 3, at: now, size: .mebibytes(1))
        for wanted in WantedState.allCases {
            spec.wanted = wanted
            guard case .stop(.powerOff, _) = planner.next(spec, status, presence: .alive(paused: true), now: now)
            else {
                Issue.record("\(wanted)")
                continue
            }
        }
        // What is wanted to run although its memory is kept goes on with that, whatever it was kept for.
        spec.wanted = .running
        (status.phase, status.observedStart) = (.stopped, spec.startRequest)
        for removed in [false, true] {
            spec.removeWhenStopped = removed
            for end in [RunEnd.stopped, .suspended] {
                status.lastEnd = end
                #expect(planner.next(spec, status, presence: .none, now: now) == .start(.kept))
            }
            status.lastEnd = .hostDown
            #expect(planner.next(spec, status, presence: .none, now: now) == .start(.boot))
            spec.hold = HostHold(boot: "this", grace: .seconds(1))
            #expect(planner.next(spec, status, presence: .none, now: now) == .nothing)
            spec.hold = nil
            // A start that could not go on with it.
            status.lastEnd = .startFailed
            #expect(planner.next(spec, status, presence: .none, now: now) == .nothing)
        }
        status.phase = .running
        // What was kept of an earlier run is another matter.
        status.runGeneration = 4
        spec.wanted = .running
        #expect(planner.next(spec, status, presence: .alive(paused: false), now: now) != .stop(.powerOff))
    }
}
