internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Synchronization

/// Decides in which kernel a VM starts. The VMs of a group start one at a time, so that each sees where the others are.
final class KernelSeating: Sendable {
    /// Where a VM of the group is.
    private enum Whereabouts {
        case nowhere
        case kernel(SharedKernel)
        case alone
        /// It cannot be joined, for a reason and with a remedy.
        case closed(String, String)
        /// It is on its way to one of the others.
        case moving
    }

    private let node: NodeContext
    private let machines: NodeMachines
    private let kernels: SharedKernels
    private let folders: any FolderServer
    private let memoryLeft: @Sendable () throws -> ByteCount?
    /// This node's VMs that share anything, with their specs as last seen, and their shares' real paths once known.
    private let known = Mutex<[MachineID: (machine: VirtualMachine, paths: [String]?)]>([:])
    private let starting = Mutex<Set<MachineID>>([])

    init(_ node: NodeContext, machines: NodeMachines, kernels: SharedKernels, host: MachineHost) {
        self.node = node
        self.machines = machines
        self.kernels = kernels
        folders = host.folders
        memoryLeft = host.memoryLeft
    }

    func observe(_ machine: VirtualMachine) {
        guard machine.sharesAnything else { return }
        known.withLock { $0[machine.metadata.id] = (machine, $0[machine.metadata.id]?.paths) }
    }

    func forget(_ id: MachineID) { known.withLock { $0[id] = nil } }

    /// Runs `start`, which must have stored its handle or undone everything when it returns. Nil means that another VM of
    /// the group is busy. Errors: ``ErrorCode/conflict`` if the VM cannot be in the kernel that it needs.
    ///
    /// - Parameter isCopyGuest: Whether only its volumes count, and only where it has no choice.
    func withSeat<T>(
        for machine: VirtualMachine, isCopyGuest: Bool = false, _ start: (KernelSeat) async throws -> T
    ) async throws -> T? {
        guard machine.sharesAnything else { return try await start(KernelSeat()) }
        let id = machine.metadata.id
        var own = KernelTies(machine, hostPaths: await realPaths(of: machine))
        if isCopyGuest {
            own.paths = [:]
            own.targets = []
        }
        // It is known by now. So of two VMs that start together, at least one has the other in its group.
        guard starting.withLock({ $0.insert(id).inserted }) else { return nil }
        defer { starting.withLock { _ = $0.remove(id) } }
        let others = try await candidates(beside: own)
        let group = own.group(among: others)
        guard try await takeTurn(id, in: Set(group.map(\.id))) else { return nil }
        var seat = try await KernelSeat(
            for: own, in: group, memory: group.isEmpty ? ByteCount(0) : mostMemory(),
            cpus: (node.settings.cpus ?? 1) / 2)
        guard try await choose(&seat, for: own, in: group, isCopyGuest: isCopyGuest) else { return nil }
        seat.warning = warning(for: own, among: others, in: seat.kernel)
        let result: Result<T, any Error>
        do { result = .success(try await start(seat)) } catch { result = .failure(error) }
        await seat.kernel?.release()
        return try result.get()
    }

    /// Of two VMs that see each other, the one with the higher id gives way, and the other waits a moment for that.
    private func takeTurn(_ id: MachineID, in group: Set<MachineID>) async throws -> Bool {
        for _ in 0..<10 {
            guard let rival = starting.withLock({ $0.intersection(group).min() }) else { return true }
            if rival < id { break }
            try await node.clock.sleep(.milliseconds(20))
        }
        return false
    }

    private func realPaths(of machine: VirtualMachine) async -> [String] {
        var paths: [String] = []
        for share in machine.spec.shares {
            paths.append(await folders.inspect(share, reading: nil)?.path ?? share.hostPath)
        }
        known.withLock { [paths] in $0[machine.metadata.id] = (machine, paths) }
        return paths
    }

    private func candidates(beside own: KernelTies) async throws -> [KernelTies] {
        var all: [KernelTies] = []
        for (id, entry) in known.withLock({ $0 }).sorted(by: { $0.key < $1.key }) where id != own.id {
            let paths = if let paths = entry.paths { paths } else { await realPaths(of: entry.machine) }
            var other = KernelTies(entry.machine, hostPaths: paths)
            if other.volumes.contains(where: { !$0.value && own.volumes[$0.key] != nil }) {
                for volume in try await kernels.writableVolumes(of: id, among: Array(other.volumes.keys)) {
                    other.volumes[volume] = true
                }
            }
            all.append(other)
        }
        return all
    }

    private func mostMemory() async throws -> ByteCount {
        let left = try await node.pool.run { [memoryLeft] in try memoryLeft() }
        let most = min((node.settings.memory?.bytes ?? .max) / 2, (left?.bytes ?? .max) / 4 * 3)
        // In steps, so that the same group finds its boot template again.
        return ByteCount((most >> 29) << 29)
    }

    /// Reserves the kernel to join, if there is one. Returns false to wait.
    private func choose(_ seat: inout KernelSeat, for own: KernelTies, in group: [KernelTies], isCopyGuest: Bool)
        async throws -> Bool
    {
        var required: [(peer: KernelTies, kernel: SharedKernel?, what: String)] = []
        var preferred: [KernelTies] = []
        for peer in group {
            var what: String?
            if case .required(let shared) = own.tie(to: peer) { what = shared }
            if isCopyGuest, what == nil { continue }
            switch (try await whereabouts(of: peer.id), what) {
            case (.nowhere, _), (.closed, nil): continue
            case (.moving, _): return false
            case (.closed(let reason, let remedy), let what?):
                throw own.refusal("it shares \(what) with \(peer.name), which \(reason)", remedy)
            case (.kernel(let kernel), let what?): required.append((peer, kernel, what))
            case (.alone, let what?): required.append((peer, nil, what))
            case (.kernel, nil), (.alone, nil): preferred.append(peer)
            }
        }
        if let target = own.targets.subtracting(required.map(\.peer.id)).min() {
            // After a reboot, all start at once.
            if let machine = try await ifFound({ try await machines.get(target) }), machine.isRunningOrStarting {
                return false
            }
            let name = group.first { $0.id == target }?.name ?? "a container that was removed or moved"
            throw own.refusal("it joins a namespace of \(name), which is not running", "start that container first")
        }
        if let first = required.first,
            let second = required.dropFirst().first(where: { $0.kernel == nil || $0.kernel !== first.kernel })
        {
            throw own.refusal(
                "it shares \(first.what) with \(first.peer.name) and \(second.what) with \(second.peer.name), which run in two VMs",
                "while it exists, stop \(second.peer.name) and the containers in its VM, and start them again; or use one container for each"
            )
        }
        if let peer = required.first?.peer ?? preferred.first {
            seat.kernel = try await kernels.reserve(kernelOf: peer.id)
            return seat.kernel != nil
        }
        // The VMM that it has left still has its user and its console.
        guard !isCopyGuest, let former = kernels.kernel(bootedBy: own.id) else { return true }
        seat.kernel = former.reserve() ? former : nil
        return seat.kernel != nil
    }

    private func whereabouts(of id: MachineID) async throws -> Whereabouts {
        if let kernel = kernels.kernel(of: id) { return kernel.isOpen ? .kernel(kernel) : .moving }
        // A start stores its handle before it clears `suspended`, and a suspend does the reverse.
        let hadHandle = fileExists(node.layout.handle(id))
        guard let machine = try await ifFound({ try await machines.get(id) }) else { return .nowhere }
        let name = machine.metadata.name
        if let suspended = machine.status.suspended {
            let staysDown = suspended.template == nil && !machine.isRunningOrStarting
            return staysDown ? .closed("is suspended", "resume it: covey vm resume \(name)") : .moving
        }
        guard hadHandle || fileExists(node.layout.handle(id)) else { return .nowhere }
        if machine.status.phase == .unknown { return .closed("does not respond", "stop it: covey vm stop \(name)") }
        if machine.spec.wanted == .paused { return .closed("is paused", "resume it: covey vm resume \(name)") }
        guard machine.status.phase == .running, machine.isSteady else { return .moving }
        guard machine.status.driver == .qemu else {
            return .closed("does not run on QEMU", DriverName.changeToQEMU(name))
        }
        guard machine.status.shape?.freeSlots.isEmpty == false else {
            return .closed("has no free hot-plug slot", "restart it with a kernel that has virtio_pci")
        }
        return .alone
    }

    private func warning(for own: KernelTies, among others: [KernelTies], in kernel: SharedKernel?) -> String? {
        for other in others {
            guard let path = own.commonWrites(with: other), kernel == nil || kernels.kernel(of: other.id) !== kernel,
                fileExists(node.layout.handle(other.id))
                    || starting.withLock({ $0.contains(other.id) }) && !own.mayShareKernel(with: other)
            else { continue }
            let isVisible = other.machine.metadata.tenant == own.machine.metadata.tenant
            return "\(isVisible ? "vm \(other.name)" : "another VM") also writes to \(path) from a kernel of its own: "
                + "locks do not span them, so a database there can lose data"
        }
        return nil
    }
}

extension VirtualMachine {
    fileprivate var sharesAnything: Bool { spec.runtime?.kernelSharing != nil || !spec.shares.isEmpty }
}

extension KernelTies {
    fileprivate func refusal(_ reason: String, _ remedy: String) -> CoveyError {
        CoveyError(
            .conflict, "vm \(name) cannot start: \(reason)", remedy: remedy, resource: ResourceReference("vm", name))
    }
}
