internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM

/// Checks that a running VM can be forked or snapshotted, before anything is paused.
struct ForkPreflight {
    /// Each copy is assumed to change one part in this many of its memory.
    private static let dirtyDivisor: Int64 = 8
    private static let vmmOverhead = ByteCount.mebibytes(48)

    private let vm: MachineContext
    private let saved: SavedMemory
    private let drivers: Drivers
    private let layers: DiskLayers
    private let memoryLeft: @Sendable () throws -> ByteCount?
    private let checkHost: @Sendable (StartNeeds) throws -> Void

    init(vm: MachineContext, saved: SavedMemory, _ services: NodeServices) {
        self.vm = vm
        self.saved = saved
        drivers = services.drivers
        layers = services.layers
        memoryLeft = services.host.memoryLeft
        checkHost = services.host.preflight
    }

    /// - Parameter session: Nil for a paused VM.
    func check(
        _ machine: VirtualMachine, _ run: ActiveRun, _ session: (any GuestSession)?, _ request: ForkRequest
    ) async throws -> (any TemplateVMM, RunRecord) {
        var source = machine
        if request.stackCopy != nil { source.spec.forksVolumes = true }
        try source.checkForkable(drivers: [run.vmm.handle.driver], isSnapshot: request.isSnapshot)
        let checked = try await checkVMM(machine, run, session)
        try await layers.checkDepth(machine, vm.store)
        try await checkMemory(for: request.stackCopy == nil ? request.names.count : 1, of: machine)
        // The VM is down until its next run has started, so that start must not fail on a host check.
        let needs = StartNeeds(folder: vm.layout.machines, files: [], hasInterfaces: !machine.spec.networks.isEmpty)
        try await vm.pool.run { try checkHost(needs) }
        return checked
    }

    /// Errors: ``ErrorCode/unsupported`` if the memory of this run can never be forked.
    func checkVMM(_ machine: VirtualMachine, _ run: ActiveRun, _ session: (any GuestSession)?) async throws -> (
        any TemplateVMM, RunRecord
    ) {
        let handle = run.vmm.handle
        let (vmm, record) = try await saved.checkSavable(machine, run)
        guard let vmm = vmm as? any TemplateVMM, layers.disks != nil else {
            throw CoveyError(
                .unsupported, "VMs of the \(handle.driver.rawValue) driver cannot be forked",
                remedy: DriverName.changeToQEMU(machine.metadata.name))
        }
        guard session?.hello.abilities.isSuperset(of: [.hold, .fork]) != false else {
            throw CoveyError.agentTooOld(
                to: "give a copied VM its own identity",
                remedy: "restart the VM with a kernel imported by this version of Covey")
        }
        if let obstacle = try await drivers.obstacle(toRestoring: record, under: handle.accelerator) {
            throw CoveyError(
                .unsupported, "vm \(machine.metadata.name) cannot be forked: \(obstacle)", remedy: "restart the VM")
        }
        return (vmm, record)
    }

    /// As at a start, any one of the VMs must be able to use all of its memory.
    private func checkMemory(for copies: Int, of machine: VirtualMachine) async throws {
        guard copies > 0, let left = try await vm.pool.run({ try memoryLeft() }) else { return }
        let each = Self.vmmOverhead.bytes + machine.spec.memory.bytes / Self.dirtyDivisor
        let growth = machine.spec.memory.costWithTemplate
        let fitting = max(0, left.bytes - growth.bytes) / each
        guard fitting < copies else { return }
        throw CoveyError(
            .exhausted,
            "the host has memory for \(fitting) copies of vm \(machine.metadata.name), but \(copies) were "
                + "requested: \(left.rounded) available, \(growth.rounded) needed for the shared memory and one VM that "
                + "uses all of its own, and \(ByteCount(each).rounded) for each copy",
            remedy: "stop other VMs, or request fewer copies")
    }
}
