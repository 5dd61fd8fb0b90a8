internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Pauses guests on several nodes together, and has their VMMs copy them as they are then.
///
/// No copy begins before all guests are paused, and no guest continues before its own copy has begun. So no copy has an
/// effect whose cause another copy lacks.
struct GroupPause: Sendable {
    typealias Work = [(guest: RunningGuest, disks: [DiskCopy])]

    /// The points at which the nodes wait for each other.
    enum Step: String, Sendable {
        /// It can pause its guests at once.
        case ready
        case paused
    }

    static let usualLimit = Duration.seconds(10)

    let copies: DiskCopies
    /// After this time the guests of a node continue, whatever the other nodes do.
    var limit = usualLimit
    let meet: @Sendable (Step) async throws -> Void
    /// Runs when the guests of all nodes are paused, and before those of this one continue. It needs a deadline.
    var whilePaused: @Sendable () async throws -> Void = {}
    private var node: NodeContext { copies.node }

    /// Returns the instant.
    ///
    /// - Parameter fixed: Called at that instant.
    func copy(_ work: Work, fixed: @escaping @Sendable () -> Void) async throws -> Timestamp {
        await flush(work)
        try await meet(.ready)
        let byVMM = Dictionary(grouping: work) { $0.guest.run.member?.kernel.id ?? "\($0.guest.machine.metadata.id)" }
        let stopped = AsyncStream.makeStream(of: Void.self)
        let gates = byVMM.map { _ in AsyncStream.makeStream(of: Void.self) }
        let runs = byVMM.values.map(affectedRuns)
        for run in runs.joined() { run.isPausedForBackup = true }
        defer { for run in runs.joined() where run.isPausedForBackup { run.isPausedForBackup = false } }
        return try await withThrowingTaskGroup(of: Timestamp?.self) { group in
            for (index, part) in byVMM.values.enumerated() {
                let pause = CopyPause {
                    stopped.continuation.yield()
                    for await _ in gates[index].stream { return }
                    throw CancellationError()
                } ended: {
                    for run in runs[index] { resumed(run) }
                }
                group.addTask {
                    try await copies.copy(part, pause: pause) { _, _ in }
                    return nil
                }
            }
            group.addTask {
                try await withinLimit {
                    for await _ in stopped.stream.prefix(gates.count) {}
                    try Task.checkCancellation()
                    try await meet(.paused)
                }
                let instant = node.clock.now()
                try await whilePaused()
                for gate in gates { gate.continuation.yield() }
                fixed()
                return instant
            }
            var instant = node.clock.now()
            for try await case let time? in group { instant = time }
            return instant
        }
    }

    private func flush(_ work: Work) async {
        await withDiscardingTaskGroup { group in
            for (guest, _) in work { group.addTask { await copies.flush(guest) } }
        }
    }

    /// A shared kernel stops with all of its members, also those of other stacks.
    private func affectedRuns(_ part: Work) -> [ActiveRun] {
        let members = part.first?.guest.run.member?.kernel.record.members
        return members?.compactMap { copies.run(of: $0.machine) } ?? part.map(\.guest.run)
    }

    /// Also sets the guest's clock, which was paused with its CPUs.
    private func resumed(_ run: ActiveRun) {
        run.isPausedForBackup = false
        guard let session = run.servingSession, session.hello.abilities.contains(.clock) else { return }
        run.spawn { [node, limit] in
            do {
                try await withDeadline(limit, "setting the guest's clock") {
                    try await session.setClock(node.clock.now())
                }
            } catch {
                node.logger.debug("cannot set a guest's clock after a backup", metadata: ["error": "\(error)"])
            }
        }
    }

    private func withinLimit(_ body: @escaping @Sendable () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { [clock = node.clock] group in
            defer { group.cancelAll() }
            group.addTask(operation: body)
            group.addTask {
                try await clock.sleep(limit)
                throw CoveyError(
                    .deadline, "not all VMs of the stack were paused within \(limit.text), so they continue",
                    remedy: "check the nodes with covey cluster status, and try again")
            }
            try await group.next()
        }
    }
}
