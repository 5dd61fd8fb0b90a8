internal import CoveyModel
internal import CoveySystem
internal import GRPCCore

/// On a full disk, refuses calls that create resources, and gives the other writing calls space from the reserve.
struct DiskGate: ServerInterceptor {
    let reserve: DiskReserve
    /// False in a cluster, where another node may hold what is created.
    let refusesCreation: Bool
    private let pool = BlockingPool("covey-reserve")

    func intercept<Input: Sendable, Output: Sendable>(
        request: StreamingServerRequest<Input>, context: ServerContext,
        next: @Sendable (StreamingServerRequest<Input>, ServerContext) async throws -> StreamingServerResponse<Output>
    ) async throws -> StreamingServerResponse<Output> {
        if let effect = MethodRule.current?.permissions.first, effect.verb != .read {
            try await pool.run { try admit(effect) }
        }
        return try await next(request, context)
    }

    /// Blocks.
    private func admit(_ effect: Permission) throws {
        if refusesCreation, effect.verb == .create, Permission.Kind.workloads.contains(effect.kind),
            try freeSpace(in: reserve.directory) < DiskReserve.fullBelow
        {
            throw CoveyError.diskFull("cannot create the \(effect.kind.rawValue)")
        }
        reserve.makeRoom(for: effect.verb == .delete ? .deletion : .command)
    }
}
