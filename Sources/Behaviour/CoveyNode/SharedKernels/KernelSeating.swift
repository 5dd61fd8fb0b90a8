internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Synchronization

/// Gives each VM that starts its ``KernelSeat``. The VMs of a group start one at a time, so that each sees where the
/// others are.
final class KernelSeating: Sendable {
    /// How long a container that was refused counts as present. With `--rm` it is gone before its user can act.
    private static let refusalMemory = Duration.seconds(3600)

    private let node: NodeContext
    private let machines: NodeMachines
    private let kernels: SharedKernels
    private let volumes: VolumeDisks
    private let folders: any FolderServer
    /// This node's VMs that share anything, with their specs as last seen, and what their shares lead to once known.
    private let known = Mutex<[MachineID: (machine: VirtualMachine, sources: [ShareSource?]?)]>([:])
    private let refused = Mutex<[(ties: KernelTies, until: Duration)]>([])
    private let starting = Mutex<Set<MachineID>>([])

    init(
        _ node: NodeContext, machines: NodeMachines, kernels: SharedKernels, volumes: VolumeDisks,
        folders: any FolderServer
    ) {
        self.node = node
        self.machines = machines
        self.kernels = kernels
        self.volumes = volumes
        self.folders = folders
    }

    func observe(_ machine: VirtualMachine) {
        guard machine.sharesAnything else { return }
        known.withLock { $0[machine.metadata.id] = (machine, $0[machine.metadata.id]?.sources) }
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
        var own = KernelTies(machine, sources: await sources(of: machine))
        if isCopyGuest {
            own.paths = [:]
            own.targets = []
        }
        // It is known by now. So of two VMs that start together, at least one has the other among its rivals.
        guard starting.withLock({ $0.insert(id).inserted }) else { return nil }
        defer { starting.withLock { _ = $0.remove(id) } }
        guard try await takeTurn(id, among: neighbours(of: own).rivals),
            let seat = try await seat(among: neighbours(of: own), isCopyGuest: isCopyGuest)
        else { return nil }
        let result: Result<T, any Error>
        do { result = .success(try await start(withWritableVolumes(seat, of: machine))) } catch {
            result = .failure(error)
        }
        await seat.kernel?.release()
        return try result.get()
    }

    /// Of two VMs that see each other, the one with the higher id gives way, and the other waits a moment for that.
    private func takeTurn(_ id: MachineID, among rivals: Set<MachineID>) async throws -> Bool {
        for _ in 0..<10 {
            guard let rival = starting.withLock({ $0.intersection(rivals).min() }) else { return true }
            if rival < id { break }
            try await node.clock.sleep(.milliseconds(20))
        }
        return false
    }

    /// Nil to wait.
    private func seat(among neighbours: KernelNeighbours, isCopyGuest: Bool) async throws -> KernelSeat? {
        var expected: [KernelTies] = []
        for other in neighbours.expected {
            // Finished jobs pile up, and seldom run again.
            let present = try await ifFound { try await machines.get(other.id) }
            if present?.status.lastEnd != .programExited || present?.isOver(at: node.clock.now()) == false {
                expected.append(other)
            }
        }
        var seat = KernelSeat(for: neighbours.own, expecting: expected, node.settings)
        let choice = KernelChoice(
            node: node, machines: machines, kernels: kernels, neighbours: neighbours, isCopyGuest: isCopyGuest)
        do { guard try await choice.choose(&seat) else { return nil } } catch let error as CoveyError
            where error.code == .conflict
        {
            remember(neighbours.own)
            throw error
        }
        if !isCopyGuest { refused.withLock { $0.removeAll { $0.ties.resembles(neighbours.own) } } }
        seat.warning = warning(among: neighbours, in: seat.kernel)
        return seat.kernel == nil ? seat : seat.withoutRoom
    }

    private func remember(_ ties: KernelTies) {
        refused.withLock { [until = node.clock.uptime() + Self.refusalMemory] in
            $0 = $0.filter { !$0.ties.resembles(ties) }.suffix(63) + [(ties, until)]
        }
    }

    private func sources(of machine: VirtualMachine) async -> [ShareSource?] {
        var sources: [ShareSource?] = []
        for share in machine.spec.shares { sources.append(await folders.inspect(share, reading: nil)) }
        known.withLock { [sources] in $0[machine.metadata.id] = (machine, sources) }
        return sources
    }

    private func neighbours(of own: KernelTies) async throws -> KernelNeighbours {
        let entries = known.withLock { $0 }
        var all: [KernelTies] = []
        for (id, entry) in entries.sorted(by: { $0.key < $1.key }) where id != own.id {
            let found = if let found = entry.sources { found } else { await sources(of: entry.machine) }
            var other = KernelTies(entry.machine, sources: found)
            if other.volumes.values.contains(false) {
                other.volumes = try await kernels.volumesAsOpened(by: id, other.volumes)
            }
            all.append(other)
        }
        let now = node.clock.uptime()
        all += refused.withLock { $0 }.filter { $0.until > now && entries[$0.ties.id] == nil }.map(\.ties)
        return KernelNeighbours(own, among: all)
    }

    /// Adds ``KernelSeat/writableVolumes``.
    private func withWritableVolumes(_ chosen: KernelSeat, of machine: VirtualMachine) async throws -> KernelSeat {
        var seat = chosen
        for mount in machine.spec.declaredVolumes where mount.readOnly && machine.spec.kernelSharing != nil {
            guard let id = mount.volumeID, seat.copiedVolumes[id] == nil else { continue }
            if seat.kernel?.record.hasWritable(id) == true {
                seat.writableVolumes.insert(id)
            } else if try await volumes.needsWriter(id), try await !isOpenElsewhere(mount, machine, seat.kernel) {
                seat.writableVolumes.insert(id)
            }
        }
        return seat
    }

    private func isOpenElsewhere(_ mount: VolumeMount, _ machine: VirtualMachine, _ kernel: SharedKernel?) async throws
        -> Bool
    {
        let volume = try await volumes.volume(mount)
        for user in volume.spec.attachments.map(\.machine) where user != machine.metadata.id {
            guard kernel == nil || kernels.kernel(of: user) !== kernel else { continue }
            if try await ifFound({ try await machines.get(user) })?.status.mayUse(volume.metadata.id) == true {
                return true
            }
        }
        return false
    }

    private func warning(among neighbours: KernelNeighbours, in kernel: SharedKernel?) -> String? {
        let own = neighbours.own
        for other in neighbours.others {
            guard let (path, action, loss) = own.lockedPath(with: other),
                kernel == nil || kernels.kernel(of: other.id) !== kernel,
                fileExists(node.layout.handle(other.id))
                    || starting.withLock({ $0.contains(other.id) }) && !own.mayShareKernel(with: other)
            else { continue }
            return "\(own.title(of: other)) \(action) \(path) from a kernel of its own: \(loss)"
        }
        return nil
    }
}

extension VirtualMachine {
    fileprivate var sharesAnything: Bool { spec.runtime?.kernelSharing != nil || !spec.shares.isEmpty }
}

extension KernelTies {
    /// Whether it may be another attempt at the same container.
    fileprivate func resembles(_ other: KernelTies) -> Bool {
        func named(_ ties: KernelTies) -> Set<String> {
            Set(ties.machine.spec.declaredVolumes.filter { !$0.anonymous }.map(\.volume))
        }
        return machine.metadata.tenant == other.machine.metadata.tenant && memory == other.memory
            && named(self) == named(other) && paths == other.paths && targets == other.targets
    }
}
