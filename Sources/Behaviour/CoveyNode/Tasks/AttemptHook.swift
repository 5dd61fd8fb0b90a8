internal import CoveyModel
internal import CoveyRepositories
internal import Logging

/// Runs the attempt that a VM is assigned to, and then ends the VM. Its ``Deletion`` stores the result.
final class AttemptHook: AdmissionHook, ReconcileHook, MachineJob {
    let vm: MachineContext
    let task = JobTask()
    private let agent: NodeAgent

    init(_ vm: MachineContext, agent: NodeAgent) { (self.vm, self.agent) = (vm, agent) }

    func admit(_ machine: VirtualMachine) async throws -> Bool {
        // Without the marker the VM only lacks its cleanup after a fencing, and the start reports a full disk better.
        if let assignment = machine.spec.task { try? await agent.taskOutputs.begin(assignment, in: vm.id) }
        return true
    }

    func reconcile(_ machine: VirtualMachine) {
        guard let assignment = machine.spec.task, machine.spec.wanted == .running, !machine.spec.deleting, !isRunning,
            vm.run != nil
        else { return }
        let (vm, attempt) = (vm, Attempt(assignment, in: vm, agent: agent))
        launch {
            do {
                let hasResult = try await attempt.run()
                try await vm.store.updateSpec { spec in
                    spec.wanted = .stopped
                    if hasResult { spec.markDeleted(because: .finished) }
                }
            } catch let error where !(error is FaultInjected) {
                try Task.checkCancellation()
                vm.logger.warning("a task's attempt is held up", metadata: ["error": "\(error)"])
                try await vm.clock.sleep(.seconds(1))
            }
            return Done()
        }
    }

    func finish(_ result: Result<Done, CoveyError>) {}
}
