internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// The result of plugging or unplugging a volume.
struct VolumeChange: WorkerMessage {
    enum Result: Hashable, Sendable {
        case plugged
        case plugFailed(String, isSlotFree: Bool)
        case unplugged
        case unplugFailed(String)
        case fault(FaultInjected)
    }

    let volume: VolumeID
    let name: String
    let slot: Int
    let result: Result
}

/// Plugs and unplugs disks in a VMM and its guest.
struct VolumePlugger: Sendable {
    private let vm: MachineContext
    private let vmm: any PluggingVMM
    private let session: any GuestSession

    /// Nil if the VMM or the guest agent cannot do that now.
    init?(_ vm: MachineContext, _ run: ActiveRun) {
        guard let vmm = run.vmm as? any PluggingVMM, let session = run.servingSession,
            session.hello.abilities.contains(.plugging)
        else { return nil }
        self.vm = vm
        self.vmm = vmm
        self.session = session
    }

    func plug(
        _ disk: DiskPlan, into slot: Int, at mount: GuestMount, limit: TrafficLimit?
    ) async -> VolumeChange.Result {
        do {
            try await vmm.plug(disk, into: slot, limit: limit)
            try vm.faults.reach("plug.plugged")
            try await vm.clock.pollGuest("mounting the disk at \(mount.path)", longestPause: .milliseconds(200)) {
                try await session.mountDisk(mount)
            }
            try vm.faults.reach("plug.mounted")
            return .plugged
        } catch let fault as FaultInjected {
            return .fault(fault)
        } catch {
            vm.logger.warning("cannot plug a volume", metadata: ["error": "\(error)"])
            let isSlotFree = await undoPlug(mount, slot)
            return .plugFailed(CoveyError.wrapping(error).message, isSlotFree: isSlotFree)
        }
    }

    func unplug(_ mount: GuestMount, from slot: Int) async -> VolumeChange.Result {
        var isUnmounted = false
        do {
            try await session.releaseDisk(mount)
            isUnmounted = true
            try vm.faults.reach("unplug.released")
            try await vmm.unplug(slot: slot)
            try vm.faults.reach("unplug.unplugged")
            return .unplugged
        } catch let fault as FaultInjected {
            return .fault(fault)
        } catch {
            vm.logger.warning("cannot unplug a volume", metadata: ["error": "\(error)"])
            if isUnmounted {
                do { try await session.mountDisk(mount) } catch {
                    vm.logger.warning("cannot remount a volume", metadata: ["error": "\(error)"])
                }
            }
            return .unplugFailed(CoveyError.wrapping(error).message)
        }
    }

    private func undoPlug(_ mount: GuestMount, _ slot: Int) async -> Bool {
        do {
            try await session.releaseDisk(mount)
            try await vmm.unplug(slot: slot)
            return true
        } catch {
            vm.logger.warning("an unusable volume stays plugged in", metadata: ["error": "\(error)"])
            return false
        }
    }
}

extension NodeClock {
    /// Repeats a request for up to 20 s, until the guest's kernel has seen a disk change. No message announces that.
    func pollGuest(
        _ what: String, longestPause: Duration, _ request: @escaping @Sendable () async throws -> Void
    ) async throws {
        try await withWorkDeadline(.seconds(20), what) {
            var pause = Duration.milliseconds(10)
            while true {
                do { return try await request() } catch let error as CoveyError where error.code == .unavailable {
                    try await self.sleep(pause)
                    pause = min(pause * 2, longestPause)
                }
            }
        }
    }
}
