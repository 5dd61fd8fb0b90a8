internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// The result of resizing or throttling a run's disks.
struct DiskChange: WorkerMessage {
    /// The root disk's new size; nil if unchanged.
    var disk: ByteCount?
    /// The new I/O limit; nil if unchanged.
    var limit: TrafficLimit??
    /// Why a change was not applied, by field.
    var problems: [String: String] = [:]
}

/// Grows the root disk and sets the I/O limits of a running VM.
struct DiskResizer: Sendable {
    let vm: MachineContext
    let disks: any MachineDiskStore
    let images: any ImageLibrary

    func change(
        _ machine: VirtualMachine, from shape: MachineShape, to desired: MachineShape, _ vmm: any DiskChangingVMM,
        _ session: (any GuestSession)?
    ) async -> DiskChange {
        var change = DiskChange()
        if shape.disk != desired.disk, let size = desired.disk, let session {
            do {
                // A disk of the default size can be larger than the spec asks, and the VMM would truncate it.
                let present = try await capacity(of: machine) ?? size
                try await grow(machine, to: max(size, present), vmm, session)
                change.disk = size
            } catch {
                vm.logger.warning("cannot grow the root disk", metadata: ["error": "\(error)"])
                change.problems["disk"] = CoveyError.wrapping(error).message
            }
        }
        if shape.diskLimit != desired.diskLimit {
            do {
                let (indices, slots) = machine.limitedDisks
                for index in indices { try await vmm.limit(disk: index, to: desired.diskLimit) }
                for slot in slots { try await (vmm as? any PluggingVMM)?.limit(slot: slot, to: desired.diskLimit) }
                change.limit = .some(desired.diskLimit)
            } catch {
                vm.logger.warning("cannot set the disk I/O limit", metadata: ["error": "\(error)"])
                change.problems["diskLimit"] = CoveyError.wrapping(error).message
            }
        }
        return change
    }

    private func capacity(of machine: VirtualMachine) async throws -> ByteCount? {
        guard let image = machine.spec.imageID else { return nil }
        return try await disks.capacity(at: vm.layout.disk(vm.id), over: try await images.image(image))
    }

    private func grow(
        _ machine: VirtualMachine, to size: ByteCount, _ vmm: any DiskChangingVMM, _ session: any GuestSession
    ) async throws {
        guard session.hello.abilities.contains(.growth) else {
            throw CoveyError.agentTooOld(to: "grow the file system")
        }
        let aligned = ByteCount((size.bytes + 511) / 512 * 512)
        if let image = machine.spec.imageID {
            try await disks.growDevice(at: vm.layout.disk(vm.id), over: try await images.image(image), to: aligned)
        }
        try await vmm.grow(disk: 0, to: aligned)
        try await vm.clock.pollGuest("growing the file system", longestPause: .milliseconds(500)) {
            try await session.growDisk(DiskPlan.rootSerial, to: aligned)
        }
    }
}

extension VirtualMachine {
    /// The disks that the I/O limit applies to, by index in the launch plan and by hot-plug slot.
    fileprivate var limitedDisks: (indices: [Int], slots: [Int]) {
        // Index 1 is the tools disk.
        var (indices, next) = ([0], 2)
        var slots: [Int] = []
        if spec.scratch != nil {
            indices.append(next)
            next += 1
        }
        for id in status.volumes {
            let isMounted: Bool = spec.volumes.contains { $0.volumeID == id }
            if let slot = status.slot(of: id) {
                if isMounted { slots.append(slot) }
            } else {
                if isMounted { indices.append(next) }
                next += 1
            }
        }
        return (indices, slots)
    }
}
