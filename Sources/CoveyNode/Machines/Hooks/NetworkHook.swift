internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// Attaches a run to its networks.
struct NetworkHook: PrestartHook, GuestConfigurationHook, PoststopHook {
    let vm: MachineContext
    let networks: NetworkController

    func prestart(_ launch: inout Launch) async throws {
        launch.plan.interfaces = try await networks.attach(
            launch.machine, for: launch.plan.user, isIsolated: launch.hasForeignAddresses)
        launch.undo.add { await networks.release(vm.id) }
        if !launch.plan.interfaces.isEmpty { launch.stopwatch.lap("network") }
        try vm.faults.reach("start.network")
    }

    func configure(
        _ configuration: inout GuestConfiguration, of machine: VirtualMachine, abilities: GuestAbilities
    ) async throws {
        configuration.network = try await networks.guestNetwork(of: machine, abilities)
    }

    func poststop(_ handle: MachineHandle) async throws {
        await networks.release(vm.id)
        try vm.faults.reach("clean.network")
    }
}
