internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Logging
internal import Synchronization

/// A node's shared kernels.
final class SharedKernels: Sendable {
    private let node: NodeContext
    private let host: MachineHost
    private let machines: NodeMachines
    private let workers = CallbackSlot<@Sendable (MachineID) -> MachineContext?>()
    private let list = Mutex<[SharedKernel]>([])
    private let opening = Turns<MachineID>()

    init(_ node: NodeContext, host: MachineHost, machines: NodeMachines) {
        self.node = node
        self.host = host
        self.machines = machines
    }

    func findWorkers(by lookup: @escaping @Sendable (MachineID) -> MachineContext?) { workers.set(lookup) }

    private var all: [SharedKernel] {
        list.withLock { list in
            list.removeAll(where: \.isGone)
            return list
        }
    }

    /// Reads what the last daemon left. It must precede all workers.
    func load() async throws {
        for id in try await node.pool.run({ [node] in try listFolder(node.layout.kernels) }) {
            do {
                let record = try await node.pool.run { [directory = node.layout.kernel(id)] in
                    let record = try KernelRecord.read(in: directory)
                    if record == nil { try removeTree(directory) }
                    return record
                }
                if let record { try register(record) }
            } catch {
                node.logger.error("cannot read a shared kernel", metadata: ["kernel": "\(id)", "error": "\(error)"])
            }
        }
    }

    /// Finishes what the last daemon began, and keeps the connections until it is cancelled.
    func run() async {
        for kernel in all {
            // Its removal may not have been stored.
            for member in kernel.record.members
            where !fileExists(node.layout.runFolder(member.machine, member.generation)) {
                do { try await kernel.leave(member) } catch { kernel.warn("cannot remove a member", error) }
            }
            await kernel.tidy()
        }
        // It returns only by throwing.
        try? await waitForCancellation()
        for kernel in all { await kernel.detach() }
    }

    /// The kernel in which a VM or its copy guest runs.
    func kernel(of id: MachineID) -> SharedKernel? { all.first { $0.record.members.contains { $0.machine == id } } }

    func kernel(bootedBy id: MachineID) -> SharedKernel? { all.first { $0.record.handle.machine == id } }

    /// Whether a VMM or a share's server belongs to a kernel, and so outlives the run that it is named after.
    func holds(process name: String) -> Bool {
        all.map(\.record).contains {
            $0.handle.processName == name || $0.devices.contains { $0.server?.process == name }
        }
    }

    func run(of id: MachineID) -> ActiveRun? { workers.callback?(id)?.run }

    /// Whether a paused VM can be joined: its workload stays frozen if its CPUs run.
    func canWake(_ id: MachineID) -> Bool {
        run(of: id).map { $0.isFrozenForPause && $0.servingSession != nil } ?? false
    }

    /// Whether a VM's VMM writes to each of its volumes, given whether the VM does. Those that it has copies of are left out.
    func volumesAsOpened(by id: MachineID, _ declared: [VolumeID: Bool]) async throws -> [VolumeID: Bool] {
        let record = kernel(of: id)?.record
        var mounts: RunMounts?
        if let run = run(of: id) { mounts = try await RunMounts.read(id, run.generation, on: node) }
        var volumes = declared.filter { mounts?.copiedVolumes?.contains($0.key) != true }
        for volume in volumes.keys
        where record?.hasWritable(volume) == true || mounts?.writableVolumes.contains(volume) == true {
            volumes[volume] = true
        }
        return volumes
    }

    /// A run's part of a kernel; nil if it is in none. Errors: as ``VMMDriver/adopt(_:)``.
    func adopt(_ handle: MachineHandle) async throws -> MemberVMM? {
        guard let (kernel, member) = membership(of: handle) else { return nil }
        _ = try await kernel.vmm()
        return MemberVMM(member, handle: handle, in: kernel)
    }

    /// Takes a run out of its kernel. Returns false if it has a VMM of its own instead. Idempotent.
    func leave(_ handle: MachineHandle) async throws -> Bool {
        if let (kernel, member) = membership(of: handle) { try await kernel.leave(member) }
        return handle.hasJoined == true || holds(process: handle.processName)
    }

    /// Takes out every run of a VM.
    func evict(_ id: MachineID) async throws {
        for kernel in all {
            for member in kernel.record.members where member.machine == id { try await kernel.leave(member) }
        }
    }

    /// Reserves the kernel of a running VM, which becomes shared if it is not. Nil while the VM is busy.
    func reserve(kernelOf id: MachineID) async throws -> SharedKernel? {
        try await opening.run(id) {
            guard let kernel = kernel(of: id) else { return try await share(id) }
            try await kernel.refreshLeftover()
            if kernel.reserve() { return kernel }
            await kernel.tidy()
            return nil
        }
    }

    /// Gives `body` the keeper's session and the member's name for a paused container, whose own agent is frozen.
    /// Returns false if its kernel cannot be shared.
    func withKeeper(ofPaused id: MachineID, _ body: (any GuestSession, String) async throws -> Void) async throws
        -> Bool
    {
        guard canWake(id) || kernel(of: id) != nil, let kernel = try await reserve(kernelOf: id) else { return false }
        let member = kernel.record.members.first { $0.machine == id }
        do {
            if let member { try await body(try await kernel.keeper.session(), member.name) }
        } catch {
            await kernel.release()
            throw error
        }
        await kernel.release()
        return member != nil
    }

    private func share(_ id: MachineID) async throws -> SharedKernel? {
        guard let run = workers.callback?(id)?.run, let session = run.servingSession,
            let machine = try await idle(id, run)
        else { return nil }
        let handle = run.vmm.handle
        let socket = LaunchPlan.sharingSocket(in: node.layout.runFolder(id, run.generation))
        guard session.hello.abilities.contains(.sharedKernels), fileExists(socket),
            var devices = try await RunRecord.read(of: id, on: node)
        else {
            if run.state.isGoingDown { return nil }
            throw CoveyError(.unsupported, "vm \(machine.metadata.name) cannot share its kernel", remedy: "restart it")
        }
        devices.note(machine)
        var record = KernelRecord(
            handle, run: devices, mounts: try await RunMounts.read(id, run.generation, on: node) ?? RunMounts())
        record.handle.controlSocket = "\(node.layout.kernel(SharedKernel.id(of: handle)))/vmm"
        // A VMM that has just exited fails the next step.
        record.hasPrivateMemory = (try? await run.sharesMemory()) ?? true
        let kernel = try register(record)
        run.share(as: MemberVMM(record.members[0], handle: handle, in: kernel))
        do {
            // A request is stored before its worker looks at the VMM. So it either shows here, or finds the VMM shared.
            if try await idle(id, run)?.status.shape == machine.status.shape {
                try await kernel.open(
                    for: GuestMember(named: GuestMember.first, machine.spec), in: session, controlSocket: socket,
                    wakes: machine.spec.wanted == .paused)
                return kernel
            }
        } catch {
            await kernel.tidy()
            if !run.state.isGoingDown, !kernel.hasExited { throw error }
        }
        await kernel.tidy()
        return nil
    }

    /// The VM, unless something else is about to use its VMM.
    private func idle(_ id: MachineID, _ run: ActiveRun) async throws -> VirtualMachine? {
        guard let machine = try await ifFound({ try await self.machines.get(id) }), machine.isSteady,
            machine.spec.wanted == (run.isFrozenForPause ? .paused : .running),
            node.leases.allows(.hotplug, on: .root(id))
        else { return nil }
        let state = run.state
        return state.isGoingDown || state.isSaving || state.isPaused != run.isFrozenForPause ? nil : machine
    }

    private func membership(of handle: MachineHandle) -> (SharedKernel, KernelRecord.Member)? {
        for kernel in all {
            for member in kernel.record.members
            where member.machine == handle.machine && member.generation == handle.runGeneration {
                return (kernel, member)
            }
        }
        return nil
    }

    @discardableResult
    private func register(_ record: KernelRecord) throws -> SharedKernel {
        let name = record.handle.driver
        guard let driver = host.drivers.first(where: { $0.name == name }) as? any KernelSharingVMMDriver else {
            throw CoveyError(.unsupported, "VMs of the \(name.rawValue) driver cannot share their kernel")
        }
        let kernel = SharedKernel(record, on: node, host: host, driver: driver) { [weak self] in
            self?.workers.callback?($0)?.post(Reconcile())
        }
        list.withLock { $0.append(kernel) }
        return kernel
    }
}
