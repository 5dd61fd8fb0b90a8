internal import CoveyRepositories
internal import CoveyTelemetry

/// A store whose reads, transactions and lease renewals are timed.
struct MeasuredStore: StoreWrapper {
    let base: any Store

    func currentRevision() async throws -> Revision {
        try await Instrument.storeTime.measure("read") { try await base.currentRevision() }
    }

    func get(_ key: StoreKey) async throws -> StoreEntry? {
        try await Instrument.storeTime.measure("read") { try await base.get(key) }
    }

    func range(_ prefix: StoreKey, from: StoreKey?, limit: Int?, at revision: Revision?) async throws -> RangePage {
        try await Instrument.storeTime.measure("range") {
            try await base.range(prefix, from: from, limit: limit, at: revision)
        }
    }

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        try await Instrument.storeTime.measure("transaction") { try await base.transact(transaction) }
    }

    func keepAlive(_ lease: LeaseID) async throws {
        try await Instrument.storeTime.measure("lease") { try await base.keepAlive(lease) }
    }
}
