internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem

/// Sets `Drained` once the connections of a replica that leaves its service have finished.
final class DrainHook: RunObserver, MessageHook, ReconcileHook {
    private struct Drained: WorkerMessage {}

    /// It also precedes the first look, for clients that have just resolved the service's name.
    private static let pause = Duration.seconds(1)

    private let vm: MachineContext
    private var isWatching = false

    init(_ vm: MachineContext) { self.vm = vm }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        if case .attached = milestone { isWatching = false }
    }

    func handle(_ message: any WorkerMessage) async throws {
        guard message is Drained else { return }
        try await vm.setCondition(.drained, .yes, reason: "NoConnections", "its connections have finished")
    }

    func reconcile(_ machine: VirtualMachine) {
        guard machine.spec.service?.departure == .draining, !isWatching, let run = vm.run else { return }
        isWatching = true
        run.spawn { [clock = vm.clock] in
            repeat {
                do { try await clock.sleep(DrainHook.pause) } catch { return }
            } while await !DrainHook.isIdle(run.session)
            run.post(Drained())
        }
    }

    private static func isIdle(_ session: (any GuestSession)?) async -> Bool {
        guard let session else { return false }
        // The service's drain timeout ends the wait for a guest that does not answer.
        let ports = try? await withDeadline(.seconds(5), "counting connections") { try await session.listeningPorts() }
        return ports?.allSatisfy { $0.connections == nil } == true
    }
}
