internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// One VM's use of boot templates. If a template's guest does not respond, the VM boots cold instead.
final class TemplateStart: ReconcileHook, PoststopHook {
    /// How long the guest of a template may run without responding.
    static let limit = Duration.seconds(45)

    private let vm: MachineContext
    private let templates: BootTemplates
    /// The template of the current run, until its guest has responded.
    private var unproven: BootTemplate?

    init(_ vm: MachineContext, templates: BootTemplates) {
        self.vm = vm
        self.templates = templates
    }

    /// Launches a VMM with its CPUs stopped.
    func launch(_ launch: Launch, on driver: any VMMDriver) async throws -> LaunchedVMM {
        unproven = nil
        guard launch.restored == nil, !launch.machine.spec.startsCold else {
            var launched = LaunchedVMM(vmm: try await driver.launch(launch.plan))
            if let id = launch.restored?.template, let memory = launch.restored?.memory {
                launched.shared = (id, memory)
            }
            return launched
        }
        let launched = try await templates.launch(launch.plan, of: launch.machine.metadata.tenant, on: driver)
        unproven = launched.bootTemplate
        return launched
    }

    func poststop(_ handle: MachineHandle) {
        unproven = nil
        templates.noteBooted(vm.id)
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard let run = vm.run else { return templates.noteBooted(vm.id) }
        let state = run.state
        if state.isServing || state.isPaused || run.age >= vm.settings.readyLimit { templates.noteBooted(vm.id) }
        if state.agentConnectedAt != nil || run.link.session != nil { unproven = nil }
        guard let template = unproven, !state.isPaused, !state.isGoingDown else { return }
        let now = vm.clock.uptime()
        let left = WorkClock.remaining(of: Self.limit, after: now - state.begunAt - state.pausedFor)
        guard left == .zero else { return vm.alarms.wake(by: now + left) }
        vm.logger.warning("the guest of a boot template does not respond; booting cold")
        templates.discard(template)
        // Nothing of the workload has run, so this is a start that was interrupted: recovery undoes and repeats it.
        try await vm.move(to: .preparing)
        await vm.slot.release()
        await run.vmm.detach()
        unproven = nil
        try await vm.pool.run { [vm] in try removeFile(vm.layout.handle(vm.id)) }
        vm.slot.update { $0.needsRecovery = true }
        vm.post(Reconcile())
    }
}
