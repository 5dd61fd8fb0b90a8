import CoveyModel
import CoveyNode
import Testing

@Suite(.timeLimit(.minutes(10))) struct ContainerRebootTests {
    @Test(
        "after a reboot of its host a container follows its restart policy",
        arguments: [
            (.never, 143, false), (.always, 0, true), (.onFailure(limit: nil), 0, false),
            (.onFailure(limit: nil), 143, true),
        ] as [(RestartPolicy, Int32, Bool)])
    func policy(restart: RestartPolicy, code: Int32, returns: Bool) {
        var spec = MachineSpec(image: "busybox")
        spec.restart = restart
        var status = MachineStatus(phase: .stopped)
        status.observedStart = spec.startRequest
        status.lastEnd = .hostDown
        status.exitCode = code
        let now = Timestamp(milliseconds: 0)
        #expect(MachinePlanner().next(spec, status, presence: .none, now: now) == .start(.boot))
        spec.annotations = [MachineSpec.containerAnnotation: "{}"]
        let action = MachinePlanner().next(spec, status, presence: .none, now: now)
        #expect(action == (returns ? .start(.boot) : .nothing))
    }
}
