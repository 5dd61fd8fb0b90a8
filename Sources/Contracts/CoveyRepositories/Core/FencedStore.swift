/// A store whose writing transactions pass through a function that adds a fence.
struct FencedStore: StoreWrapper {
    let base: any Store
    let write: @Sendable (Transaction) async throws -> TransactionResult

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        transaction.isReadOnly ? try await base.transact(transaction) : try await write(transaction)
    }
}
