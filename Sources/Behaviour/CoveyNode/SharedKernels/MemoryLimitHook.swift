internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySupervisor
internal import CoveyVMM
internal import Logging

/// Keeps the host's limit on a VMM with room at what the VMs in it may use.
///
/// A limit can only fall once the guest has returned the memory, which takes it some seconds.
final class MemoryLimitHook: RunObserver, ReconcileHook {
    private static let backoff = Backoff(first: .seconds(4), ceiling: .seconds(120))
    /// After so many attempts, the memory is taken to be what the host has touched itself, as in a migration.
    private static let patience = 3
    /// No event says that a file which a former member has left is deleted.
    private static let leftoverInterval = Duration.seconds(15)

    private let vm: MachineContext
    private let drivers: Drivers
    private let supervisor: any ProcessSupervisor
    /// The outer nil means that it has not been read yet.
    private var record: RunRecord??
    private var wanted: ByteCount?
    private var failures = 0
    /// Nil once the limit is as wanted.
    private var nextAttempt: Duration?
    private var nextMeasurement = Duration.zero

    init(_ vm: MachineContext, drivers: Drivers, supervisor: any ProcessSupervisor) {
        self.vm = vm
        self.drivers = drivers
        self.supervisor = supervisor
    }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        guard case .attached = milestone else { return }
        record = nil
        wanted = nil
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard let run = vm.run, !run.state.isGoingDown,
            let driver = try? drivers.named(run.vmm.handle.driver) as? any KernelSharingVMMDriver
        else { return }
        if record == nil { record = .some(try await RunRecord.read(of: vm.id, on: vm.node)) }
        if let member = run.member { try await watchLeftover(as: member) }
        let kernel = run.member?.kernel
        guard let record = record ?? nil,
            let size = kernel == nil ? record.room.map({ _ in record.guestSize }) : kernel?.record.size
        else { return }
        // A live migration reads every page, which allocates it.
        let alone = machine.pendingMigration?.isLive == true ? size.memory : record.ownMemory
        let used = kernel?.record.usedMemory ?? alone
        if used != wanted {
            wanted = used
            failures = 0
            nextAttempt = .zero
        }
        guard let due = nextAttempt else { return }
        guard vm.clock.uptime() >= due else { return vm.alarms.wake(by: due) }
        do {
            if let kernel {
                try await kernel.limitMemory()
            } else {
                try await supervisor.limitMemory(
                    of: run.vmm.handle.processName, to: driver.memoryLimit(for: used, of: size))
            }
            nextAttempt = nil
        } catch let error where !error.stopsWorker {
            vm.logger.debug("the VMM's memory limit is unchanged", metadata: ["error": "\(error)"])
            failures += 1
            if failures == Self.patience, kernel == nil { askForMemory(ByteCount(size.memory.bytes - used.bytes), run) }
            let delay = Self.backoff.delay(attempt: failures)
            nextAttempt = vm.clock.uptime() + delay
            vm.alarms.wake(after: delay)
        }
    }

    /// The oldest member does it for all.
    private func watchLeftover(as member: MemberVMM) async throws {
        let record = member.kernel.record
        guard record.leftover != nil, record.members.first?.name == member.member.name else { return }
        if vm.clock.uptime() >= nextMeasurement {
            try await member.kernel.refreshLeftover()
            nextMeasurement = vm.clock.uptime() + Self.leftoverInterval
        }
        vm.alarms.wake(by: nextMeasurement)
    }

    private func askForMemory(_ amount: ByteCount, _ run: ActiveRun) {
        _ = run.spawnRetrying("asking the guest for its free memory", within: .seconds(30)) {
            guard let session = run.servingSession else { throw CoveyError(.unavailable, "the guest is not connected") }
            try await session.perform(.returnMemory(amount), within: .seconds(30))
        }
    }
}
