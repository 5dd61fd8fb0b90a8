internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Logging

/// Updates a guest's hostname and hosts file after its VM is renamed.
final class HostnameHook: RunObserver, ReconcileHook {
    private let vm: MachineContext
    private let networks: NetworkController
    /// The name that the guest has or is being sent; empty if it reports none, nil before it is configured.
    private var guestName: String?
    private var update: Task<Void, Never>?

    init(_ vm: MachineContext, networks: NetworkController) {
        self.vm = vm
        self.networks = networks
    }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        switch milestone {
        case .attached: guestName = nil
        case .connected(let hello):
            update?.cancel()
            guestName = hello.configured ? hello.hostname ?? "" : nil
        case .configured(let machine): guestName = machine.hostname
        case .thawed(let machine): if machine.status.needsIdentity { guestName = machine.hostname }
        }
    }

    func reconcile(_ machine: VirtualMachine) async {
        let name = machine.hostname
        guard let run = vm.run, let session = run.session, !run.state.isPaused, !run.state.isGoingDown,
            !machine.spec.waitsInPool, let known = guestName, known != name
        else { return }
        let network: GuestNetwork
        do {
            let abilities = session.hello.abilities
            guard abilities.contains(.network) else { throw CoveyError.agentTooOld(to: "change its hostname") }
            network = try await networks.guestNetwork(of: machine, abilities) ?? GuestNetwork()
        } catch {
            // Logged once per session.
            if CoveyError.wrapping(error).code == .unsupported { guestName = name }
            return vm.logger.warning("cannot change the guest's hostname", metadata: ["error": "\(error)"])
        }
        guestName = name
        update?.cancel()
        update = run.spawnRetrying("setting the guest's hostname", within: .seconds(10)) { [logger = vm.logger] in
            try await session.setNetwork(network, hostname: name)
            logger.debug("guest hostname changed", metadata: ["hostname": "\(name)"])
        }
    }
}
