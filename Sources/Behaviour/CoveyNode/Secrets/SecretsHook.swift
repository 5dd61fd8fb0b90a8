internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyVMM

/// Gives a guest its secrets when it boots, and again whenever they change.
final class SecretsHook: PrestartHook, GuestConfigurationHook, RunObserver, ReconcileHook {
    private let vm: MachineContext
    private let secrets: NodeSecrets
    /// What this session's guest has or is being sent.
    private var sent: NodeSecrets.Inputs?
    private var update: Task<Void, Never>?

    init(_ vm: MachineContext, secrets: NodeSecrets) {
        self.vm = vm
        self.secrets = secrets
    }

    /// A program could take a missing password for none. A saved VM resumes without the secret.
    func prestart(_ launch: inout Launch) async throws {
        if launch.restored == nil, !launch.plan.awaitsMigration { try await secrets.checkReadable(launch.machine) }
    }

    func configure(_ configuration: inout GuestConfiguration, of machine: VirtualMachine, abilities: GuestAbilities)
        async throws
    {
        sent = secrets.inputs(of: machine, abilities)
        configuration.secrets = try await secrets.guestPart(of: machine, abilities)
    }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        guard case .connected = milestone else { return }
        update?.cancel()
        sent = nil
    }

    func reconcile(_ machine: VirtualMachine) {
        guard let run = vm.run, let session = run.sessionForSecrets, session.hello.abilities.contains(.secrets) else {
            return
        }
        let inputs = secrets.inputs(of: machine, session.hello.abilities)
        guard inputs != sent, !inputs.isEmpty || !(sent?.isEmpty ?? !session.hello.hasSecrets) else { return }
        let isFirst = sent == nil
        sent = inputs
        update?.cancel()
        update = run.spawnRetrying("updating the guest's secrets", within: .seconds(10)) { [secrets] in
            try await secrets.send(to: session, of: machine, isFirst: isFirst)
        }
    }
}

extension ActiveRun {
    /// Nil while the guest cannot respond.
    var sessionForSecrets: (any GuestSession)? {
        state.isPaused || state.isSaving || state.isGoingDown ? nil : servingSession
    }
}
