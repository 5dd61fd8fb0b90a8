internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// Attaches a run to its networks.
///
/// The source of a fork or snapshot is paused until its next run starts, so its taps and firewall entries are kept.
final class NetworkHook: PrestartHook, GuestConfigurationHook, PoststopHook, PlanHook, ReconcileHook {
    private let vm: MachineContext
    private let networks: NetworkController
    /// Whether the current run was captured, and the next one continues it.
    private var isCaptured = false
    /// Whether the interfaces have outlived their run.
    private var isKept = false

    init(_ vm: MachineContext, networks: NetworkController) {
        self.vm = vm
        self.networks = networks
    }

    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        isCaptured = vm.run != nil && machine.status.suspended?.template != nil && action != .delete
        return action
    }

    func reconcile(_ machine: VirtualMachine) async {
        if isKept, vm.run == nil { await networks.release(vm.id) }
        isKept = false
    }

    func prestart(_ launch: inout Launch) async throws {
        launch.plan.interfaces = try await networks.attach(
            launch.machine, for: launch.plan.user, isApart: launch.hasForeignAddresses,
            isMultiQueue: launch.plan.isMultiQueue)
        launch.undo.add { [networks, id = vm.id] in await networks.release(id) }
        if !launch.plan.interfaces.isEmpty { launch.stopwatch.lap("network") }
        try vm.faults.reach("start.network")
    }

    func configure(
        _ configuration: inout GuestConfiguration, of machine: VirtualMachine, abilities: GuestAbilities
    ) async throws {
        configuration.network = try await networks.guestNetwork(of: machine, abilities)
    }

    func poststop(_ handle: MachineHandle) async throws {
        (isKept, isCaptured) = (isCaptured, false)
        if !isKept { await networks.release(vm.id) }
        try vm.faults.reach("clean.network")
    }
}
