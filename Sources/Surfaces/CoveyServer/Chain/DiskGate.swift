internal import CoveyModel
internal import CoveySystem

/// On a full disk, refuses calls that create resources, and gives the other writing calls space from the reserve.
struct DiskGate: Sendable {
    let reserve: DiskReserve
    /// False in a cluster, where another node may hold what is created.
    let refusesCreation: Bool
    private let pool = BlockingPool("covey-reserve")

    /// Errors: ``ErrorCode/exhausted``.
    func admit(_ rule: MethodRule) async throws {
        guard let effect = rule.permissions.first, effect.verb != .read else { return }
        try await pool.run { try admit(effect: effect) }
    }

    /// Blocks.
    private func admit(effect: Permission) throws {
        if refusesCreation, effect.verb == .create, Permission.Kind.workloads.contains(effect.kind),
            try freeSpace(in: reserve.directory) < DiskReserve.fullBelow
        {
            throw CoveyError.diskFull("cannot create the \(effect.kind.rawValue)")
        }
        reserve.makeRoom(for: effect.verb == .delete ? .deletion : .command)
    }
}
