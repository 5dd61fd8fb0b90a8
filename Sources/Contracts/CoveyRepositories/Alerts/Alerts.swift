/// The alerts that are firing, or have changes to deliver. Only the elected notifier writes them.
package struct Alerts: Sendable {
    private static let format: RecordFormat<AlertRecord> = RecordFormat("alert")

    let core: RepositoryCore

    /// The records by ``Alert/id``, and the keys of those that cannot be read.
    package func list() async throws -> (records: [String: AlertRecord], unreadable: [String]) {
        var records: [String: AlertRecord] = [:]
        var unreadable: [String] = []
        for entry in try await core.store.list(KeySpace.alerts).entries {
            if let record = try? Self.format.decode(entry.value), let change = record.firing ?? record.pending.first {
                records[change.alert.id] = record
            } else {
                unreadable.append(entry.key.text)
            }
        }
        return (records, unreadable)
    }

    /// Stores a record, or deletes it if it is empty; idempotent.
    package func save(_ record: AlertRecord, as id: String) async throws {
        let key: StoreKey = KeySpace.alert(id)
        let operation: StoreOperation = record.isEmpty ? .delete(key) : .put(key, try Self.format.encode(record))
        _ = try await core.store.transact(Transaction(success: [operation]))
    }
}

extension Repositories { package var alerts: Alerts { Alerts(core: core) } }
