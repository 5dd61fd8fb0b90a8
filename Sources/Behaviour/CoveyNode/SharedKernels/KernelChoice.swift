internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// Chooses the running kernel that one VM joins, if any.
struct KernelChoice {
    /// Where another VM is.
    private enum Whereabouts {
        case nowhere
        /// The text tells its kernel from others.
        case running(String)
        /// It cannot be joined, for a reason and with a remedy.
        case closed(String, String)
        /// It is paused and cannot be joined, but its volumes can be copied.
        case paused
        /// It is on its way to one of the others.
        case moving
    }

    /// A running VM of the group.
    private struct Peer {
        let ties: KernelTies
        /// Nil if it cannot be joined.
        let place: String?
        /// What the two can only have in one kernel.
        let shared: String?
    }

    let node: NodeContext
    let machines: NodeMachines
    let kernels: SharedKernels
    let neighbours: KernelNeighbours
    /// Whether only what it cannot do without counts.
    let isCopyGuest: Bool

    private var own: KernelTies { neighbours.own }

    /// Reserves the kernel to join, if there is one. Returns false to wait. Errors: ``ErrorCode/conflict``.
    func choose(_ seat: inout KernelSeat) async throws -> Bool {
        guard try await chooseKernel(&seat) else { return false }
        guard let refusal = secondWriter(in: seat.kernel) else { return true }
        await seat.kernel?.release()
        throw refusal
    }

    /// Why it cannot start there: a VM in another kernel writes to the same host files.
    private func secondWriter(in kernel: SharedKernel?) -> CoveyError? {
        for other in neighbours.others {
            guard let path = own.contested(with: other), fileExists(node.layout.handle(other.id)),
                kernel == nil || kernels.kernel(of: other.id) !== kernel
            else { continue }
            let optOut: String =
                own.machine.spec.shares.contains(where: \.bind)
                ? "add the label \(SharedFolder.noLockLabel)=true" : "share it with :nolock"
            let otherwise: String =
                own.mayShareKernel(with: other)
                ? "bring them into one VM, and try again: \(restart(members(beside: other.id)))"
                : "stop that VM, or mount the directory read-only"
            return own.refusal(
                "\(own.title(of: other)) also writes to \(path), and file locks would not span the two VMs",
                "if they never write to the same file, \(optOut); otherwise \(otherwise)")
        }
        return nil
    }

    private func chooseKernel(_ seat: inout KernelSeat) async throws -> Bool {
        guard let peers = try await runningPeers() else { return false }
        var required = peers.filter { $0.shared != nil }
        guard try await checkTargets(among: required) else { return false }
        if !isCopyGuest, own.machine.spec.mayReadCopies,
            Set(required.map(\.place)).count > 1 || required.contains(where: { $0.place == nil })
        {
            takeCopies(from: &required, &seat)
        }
        if let first = required.first {
            try await checkOneKernel(required)
            return try await insist(on: kernels.reserve(kernelOf: first.ties.id), &seat)
        }
        guard !isCopyGuest else { return true }
        // The VMM that it has left still has its user and its console.
        if let former = kernels.kernel(bootedBy: own.id) {
            return try await insist(on: former.reserve() ? former : nil, &seat)
        }
        guard let options = try await options(beside: peers.filter { $0.shared == nil }) else { return false }
        for (peer, memory) in options {
            guard let kernel = try await kernels.reserve(kernelOf: peer) else { return false }
            if kernel.record.obstacle(to: own, needing: memory) == nil {
                seat.kernel = kernel
                break
            }
            await kernel.release()
        }
        return true
    }

    /// Nil to wait.
    private func runningPeers() async throws -> [Peer]? {
        var peers: [Peer] = []
        for other in neighbours.group {
            var shared: String?
            if case .required(let what) = own.tie(to: other) { shared = what }
            if isCopyGuest, shared == nil { continue }
            switch (try await whereabouts(of: other.id), shared) {
            case (.nowhere, _), (.closed, nil), (.paused, nil): continue
            case (.moving, _): return nil
            case (.closed(let reason, let remedy), let what?):
                throw own.refusal("it shares \(what) with \(other.name), which \(reason)", remedy)
            case (.paused, _): peers.append(Peer(ties: other, place: nil, shared: shared))
            case (.running(let place), _): peers.append(Peer(ties: other, place: place, shared: shared))
            }
        }
        return peers
    }

    /// Whether the containers run whose namespaces it joins; false to wait for one.
    private func checkTargets(among required: [Peer]) async throws -> Bool {
        guard let target = own.targets.subtracting(required.map(\.ties.id)).min() else { return true }
        // After a reboot, all start at once.
        if try await ifFound({ try await machines.get(target) })?.isRunningOrStarting == true { return false }
        let name = neighbours.group.first { $0.id == target }?.name ?? "a container that was removed or moved"
        throw own.refusal("it joins a namespace of \(name), which is not running", "start that container first")
    }

    /// Replaces the volumes that it only reads by copies, except in a kernel that it needs anyway.
    private func takeCopies(from required: inout [Peer], _ seat: inout KernelSeat) {
        let needed = Set(required.filter { own.volumesRead(from: $0.ties).isEmpty }.map(\.place))
        for peer in required where !needed.contains(peer.place) {
            for volume in own.volumesRead(from: peer.ties) { seat.copiedVolumes[volume] = peer.ties.id }
        }
        required.removeAll { !needed.contains($0.place) }
    }

    private func checkOneKernel(_ required: [Peer]) async throws {
        if let paused = required.first(where: { $0.place == nil }) {
            throw own.refusal(
                "it shares \(paused.shared ?? "") with \(paused.ties.name), which is paused and cannot be joined",
                "resume it: docker unpause \(paused.ties.name)")
        }
        guard let first = required.first, let second = required.first(where: { $0.place != first.place }) else {
            return
        }
        let apart = required.filter { $0.place != first.place }.map(\.ties.id)
        throw own.refusal(
            "it shares \(first.shared ?? "") with \(first.ties.name) and \(second.shared ?? "") with "
                + "\(second.ties.name), which run in two VMs",
            "bring them into one, and try again: \(restart(apart.flatMap(members(beside:))))")
    }

    /// Takes a reserved kernel, or refuses the start. Returns false without one.
    private func insist(on kernel: SharedKernel?, _ seat: inout KernelSeat) async throws -> Bool {
        guard let kernel else { return false }
        let record = kernel.record
        if let obstacle = record.obstacle(to: own, needing: isCopyGuest ? ByteCount(0) : own.memory) {
            await kernel.release()
            let members = record.members.map(\.machine)
            let fitting = record.freeMemory.withoutGuestKernel
            let mayShrink = record.freeMemory < own.memory && record.freeMemory >= fitting.withGuestKernel
            throw own.refusal(
                "it has to join the VM of \(names(of: members)), which \(obstacle)",
                (mayShrink ? "limit it with -m \(fitting), or " : "")
                    + "restart that VM, and try again: \(restart(members))")
        }
        seat.kernel = kernel
        return true
    }

    /// The VMs whose kernels it would like to join, with the memory that must be free there. Nil to wait.
    private func options(beside peers: [Peer]) async throws -> [(MachineID, ByteCount)]? {
        var options = peers.map { ($0.ties.id, own.memory) }
        // A tie that it can do without must not take the room of one that comes later and cannot.
        let memory = ByteCount(([own] + neighbours.group).memory.bytes + node.settings.containerMemory.bytes)
        let followers = Set(neighbours.followers.map(\.id))
        // Readers that have joined another writer stay with that one.
        let free = neighbours.followers.filter { followers.isSuperset(of: members(beside: $0.id)) }
        for other in neighbours.leaders + free {
            switch try await whereabouts(of: other.id) {
            case .running: options.append((other.id, memory))
            case .moving: return nil
            case .nowhere, .closed, .paused: continue
            }
        }
        return options
    }

    private func whereabouts(of id: MachineID) async throws -> Whereabouts {
        if let kernel = kernels.kernel(of: id) { return kernel.isOpen ? .running(kernel.id) : .moving }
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
        let isPaused = machine.spec.wanted == .paused
        guard machine.status.phase == (isPaused ? .paused : .running), machine.isSteady else { return .moving }
        guard machine.status.driver == .qemu else {
            return .closed("does not run on QEMU", DriverName.changeToQEMU(name))
        }
        guard machine.status.shape?.freeSlots.isEmpty == false else {
            return .closed("has no free hot-plug slot", "restart it with a kernel that has virtio_pci")
        }
        return isPaused && !kernels.canWake(id) ? .paused : .running("\(id)")
    }

    /// A VM and those in its kernel.
    private func members(beside id: MachineID) -> [MachineID] {
        kernels.kernel(of: id)?.record.members.map(\.machine) ?? [id]
    }

    private func names(of ids: [MachineID], separator: String = ", ") -> String {
        var seen: Set<MachineID> = []
        return ids.filter { seen.insert($0).inserted }
            .compactMap { id in neighbours.others.first { $0.id == id }?.name }.joined(separator: separator)
    }

    private func restart(_ ids: [MachineID]) -> String {
        let list = names(of: ids, separator: " ")
        return "docker stop \(list) && docker start \(list)"
    }
}

extension KernelRecord {
    /// Why a VM cannot join, to follow "which"; nil if it can.
    func obstacle(to newcomer: KernelTies, needing memory: ByteCount) -> String? {
        if freeMemory < memory {
            return "has \(freeMemory) of memory left for the \(memory) that it needs"
                + (leftover.map { " (stopped containers have left \($0) in a tmpfs volume or /dev/shm)" } ?? "")
        }
        let mayCopy =
            newcomer.machine.spec.shares.allSatisfy(\.mayBeCopied) && newcomer.files == Set(newcomer.paths.keys)
        if hasPrivateMemory, !mayCopy { return "cannot take a bind mount" }
        let written = newcomer.volumes.filter(\.value).keys.map { Device.Kind.disk(serial: $0.serial, readOnly: true) }
        if size == nil, devices.map(\.kind).contains(where: written.contains) {
            return "has one of its volumes read-only"
        }
        return nil
    }
}

extension KernelTies {
    fileprivate func refusal(_ reason: String, _ remedy: String) -> CoveyError {
        CoveyError(
            .conflict, "vm \(name) cannot start: \(reason)", remedy: remedy, resource: ResourceReference("vm", name))
    }
}
