internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveyVMM

/// Has boot templates built before their first use: for a VM without options, and for a failover to this node.
struct DefaultTemplates: Sendable {
    let node: NodeContext
    let records: Kernels
    let kernels: any KernelLibrary
    let drivers: Drivers
    let templates: BootTemplates

    /// Follows the kernels until it is cancelled.
    func run() async throws {
        guard node.settings.bootTemplates > 0, let spec = node.settings.defaultMachine else { return }
        try await node.follow(records.watch()) { _ in
            for kernel in try await records.list().items where kernel.spec.isDefault && kernel.status.state == .ready {
                // The kernel may be on another node only. A start reports any other problem.
                try? await prepare(spec, of: kernel.metadata.tenant, kernel: kernels.kernel(kernel.metadata.id))
            }
        }
    }

    func prepare(_ spec: MachineSpec, of tenant: String, kernel: StoredKernel) async throws {
        let driver = try drivers.named(await drivers.selecting(for: spec, kernel: kernel).driver)
        let metadata = Metadata(id: BootTemplateKey.builder, name: "", tenant: tenant, createdAt: node.clock.now())
        var machine = VirtualMachine(metadata: metadata, spec: spec, status: MachineStatus())
        machine.status.shape = MachineShape(spec, slots: driver.slots(with: kernel))
        var plan = LaunchPlan(
            machine, on: node, driver: driver.name, generation: 0,
            accelerator: try await drivers.accelerator(for: machine, on: driver),
            kernel: kernel, root: RootDisk(strategy: .qcow2, path: "", format: .qcow2), slot: 0)
        if spec.scratch != nil { plan.disks.append(DiskPlan(path: "", format: .raw, readOnly: false, serial: "")) }
        for mount in spec.volumes {
            let slot = mount.volumeID.flatMap(machine.status.slot)
            plan.disks.append(DiskPlan(path: "", format: .raw, readOnly: mount.readOnly, serial: "", slot: slot))
        }
        plan.interfaces = spec.networks.map { _ in .unplugged }
        await templates.prepare(plan, of: tenant, on: driver)
    }
}
