internal import CoveyModel
package import CoveyStore
internal import Synchronization

/// A store that loses the answers of some writes, and some writes, beyond what the one below it does.
package final class UncertainStore: StoreWrapper {
    package let base: any Store
    private let random: Mutex<SeededGenerator>
    private let perCent: Int

    /// Over a store.
    ///
    /// - Parameters:
    ///   - base: What answers.
    ///   - seed: Repeats the choices.
    ///   - perCent: So many of a hundred writes are of unknown outcome; half of these happen.
    package init(_ base: any Store, seed: UInt64, perCent: Int = 20) {
        self.base = base
        random = Mutex(SeededGenerator(seed: seed))
        self.perCent = perCent
    }

    private func write<T: Sendable>(_ body: () async throws -> T) async throws -> T {
        let (isLost, happens) = random.withLock { random in
            (Int.random(in: 0..<100, using: &random) < perCent, Bool.random(using: &random))
        }
        let lost = CoveyError(.outcomeUnknown, "the answer was lost on purpose")
        if isLost && !happens { throw lost }
        let result = try await body()
        if isLost { throw lost }
        return result
    }

    package func transact(_ transaction: Transaction) async throws -> TransactionResult {
        if transaction.isReadOnly { return try await base.transact(transaction) }
        return try await write { try await base.transact(transaction) }
    }

    package func grantLease(seconds: Int) async throws -> Lease {
        try await write { try await base.grantLease(seconds: seconds) }
    }

    package func revokeLease(_ lease: LeaseID) async throws {
        try await write { try await base.revokeLease(lease) }
    }

}
