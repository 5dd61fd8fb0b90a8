internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// The activities that use each disk of this node. ``Activity/outcome(during:)`` says which of them may share one.
///
/// A leased activity takes its lease and then reads the VM's record. A stored one is written to the record, and then
/// looks for leases. So at least one of the two sees the other.
final class DiskLeases: Sendable {
    enum Disk: Hashable, Sendable {
        /// A VM's root disk, which also stands for its VMM.
        case root(MachineID)
        case volume(VolumeID)
    }

    /// The disk that could not be leased, and what has it.
    struct Conflict: Error, Hashable {
        let disk: Disk
        let holder: Activity
    }

    /// It ends when it is released or dropped.
    final class Lease: Sendable {
        private let leases: DiskLeases
        private let number: Int
        private let interrupted: [Task<Void, any Error>]

        fileprivate init(_ leases: DiskLeases, number: Int, interrupted: [Task<Void, any Error>]) {
            self.leases = leases
            self.number = number
            self.interrupted = interrupted
        }

        deinit { release() }

        /// Waits for the end of the activities that it has interrupted.
        func takeOver() async {
            for task in interrupted { _ = await task.result }
        }

        /// A repeat does nothing.
        func release() { leases.release(number) }
    }

    private struct Entry {
        let activity: Activity
        let disks: [Disk]
        /// Nil unless it can be interrupted.
        var task: Task<Void, any Error>?
    }

    private struct State {
        var entries: [Int: Entry] = [:]
        var lastNumber = 0

        func holders(of disk: Disk) -> [Entry] { entries.values.filter { $0.disks.contains(disk) } }

        func obstacle(to activity: Activity, on disk: Disk) -> Activity? {
            let held = holders(of: disk).map(\.activity)
            return Activity.allCases.first { held.contains($0) && activity.outcome(during: $0) == .waits }
        }
    }

    private let state = Mutex(State())
    private let released = CallbackSlot<@Sendable (MachineID) -> Void>()

    /// Sets what is called when a lease on a VM's root disk has ended.
    func whenReleased(_ body: @escaping @Sendable (MachineID) -> Void) { released.set(body) }

    /// What `activity` would have to wait for.
    func obstacle(to activity: Activity, on disk: Disk) -> Activity? {
        state.withLock { $0.obstacle(to: activity, on: disk) }
    }

    func allows(_ activity: Activity, on disk: Disk) -> Bool { obstacle(to: activity, on: disk) == nil }

    /// Whether `activity` has a lease on a disk.
    func isLeased(_ disk: Disk, for activity: Activity) -> Bool {
        state.withLock { $0.holders(of: disk).contains { $0.activity == activity } }
    }

    /// Leases all of the disks or none, and cancels the activities that this interrupts.
    func acquire(_ disks: [Disk], for activity: Activity) throws(Conflict) -> Lease {
        try acquire(disks, for: activity) { nil }
    }

    /// Leases a VM's root disk for the time of `body`. Errors: ``ErrorCode/conflict``.
    func withRoot<T>(of id: MachineID, named name: String, for activity: Activity, _ body: () async throws -> T)
        async throws -> T
    {
        let lease: Lease
        do { lease = try acquire([.root(id)], for: activity) } catch { throw error.refusal(name) }
        defer { lease.release() }
        await lease.takeOver()
        return try await body()
    }

    /// Leases volumes for reading. Errors: ``ErrorCode/conflict``.
    ///
    /// - Parameter names: The name of each volume, for the error.
    func acquireForReading(_ names: [VolumeID: String]) throws(CoveyError) -> Lease {
        do { return try acquire(names.keys.map(Disk.volume), for: .idleCopy) } catch {
            throw error.refusal(names.first { Disk.volume($0.key) == error.disk }?.value ?? "")
        }
    }

    /// Runs `body` under a lease, until it ends or another lease interrupts it. It does not run if it would have to wait.
    func runInterruptibly(
        _ activity: Activity, on disk: Disk, _ body: @escaping @Sendable () async throws -> Void
    ) async throws {
        var started: Task<Void, any Error>?
        let lease = try? acquire([disk], for: activity) {
            started = Task { try await body() }
            return started
        }
        guard let lease, let task = started else { return }
        defer { lease.release() }
        let result = await withTaskCancellationHandler {
            await task.result
        } onCancel: {
            task.cancel()
        }
        try Task.checkCancellation()
        if !task.isCancelled { try result.get() }
    }

    private func acquire(_ disks: [Disk], for activity: Activity, start: () -> Task<Void, any Error>?)
        throws(Conflict) -> Lease
    {
        var interrupted: [Task<Void, any Error>] = []
        let number = try state.withLock { state -> Result<Int, Conflict> in
            for disk in disks {
                guard let holder = state.obstacle(to: activity, on: disk) else { continue }
                return .failure(Conflict(disk: disk, holder: holder))
            }
            interrupted = disks.flatMap(state.holders).filter { activity.outcome(during: $0.activity) == .interrupts }
                .compactMap(\.task)
            state.lastNumber += 1
            state.entries[state.lastNumber] = Entry(activity: activity, disks: disks, task: start())
            return .success(state.lastNumber)
        }.get()
        for task in interrupted { task.cancel() }
        return Lease(self, number: number, interrupted: interrupted)
    }

    private func release(_ number: Int) {
        guard let entry = state.withLock({ $0.entries.removeValue(forKey: number) }) else { return }
        for case .root(let id) in entry.disks { released.callback?(id) }
    }
}

extension DiskLeases.Conflict {
    /// The error for a user, given the name of the disk's VM or volume.
    func refusal(_ name: String) -> CoveyError {
        let kind =
            switch disk {
            case .root: "vm"
            case .volume: "volume"
            }
        return CoveyError(
            .conflict, "\(kind) \(name) \(holder.state)", remedy: "try again when that has finished",
            resource: ResourceReference(kind, name), retryable: true)
    }
}
