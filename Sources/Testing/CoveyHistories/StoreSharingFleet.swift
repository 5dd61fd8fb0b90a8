/// A fleet whose backup stores another cluster can open.
package protocol StoreSharingFleet: Fleet {
    /// Runs `body` with an empty cluster that shares nothing else. Time that passes there also passes here.
    func withSecondCluster(_ body: (any Fleet) async throws -> Reply?) async throws -> Reply?
}
