internal import CoveyModel
internal import CoveyStore
internal import GRDB

/// The newest revision of a store in memory, which answers reads without SQLite.
///
/// It is exact, because no other process writes the file and every commit updates it before anybody hears of that commit.
struct CurrentEntries {
    /// A larger store is read from its file.
    static let byteLimit = 48 << 20

    private(set) var revision: Revision
    private var entries: [StoreKey: StoreEntry] = [:]
    /// In order.
    private var keys: [StoreKey] = []
    private var bytes = 0

    /// Nil if the store is too large.
    init?(_ db: Database) throws {
        revision = try db.revisions().newest
        var from: StoreKey? = ""
        while let start = from {
            let page = try db.page("", from: start, limit: 100, at: revision, isNewest: true)
            for entry in page.entries { put(entry) }
            if isTooLarge { return nil }
            from = page.next
        }
    }

    var isTooLarge: Bool { bytes > Self.byteLimit }

    subscript(key: StoreKey) -> StoreEntry? { entries[key] }

    mutating func apply(_ batch: WatchBatch) {
        for event in batch.events {
            switch event {
            case .put(let entry): put(entry)
            case .delete(let key):
                guard let old = entries.removeValue(forKey: key) else { continue }
                bytes -= Self.size(old)
                keys.remove(at: position(of: key))
            }
        }
        revision = batch.revision
    }

    func page(_ prefix: StoreKey, from: StoreKey?, limit: Int?) -> RangePage {
        var found: [StoreEntry] = []
        for key in keys[position(of: max(prefix, from ?? prefix))...] {
            guard key.hasPrefix(prefix), let entry = entries[key] else { break }
            if found.count == limit {
                return RangePage(entries: found, revision: revision, next: found.last?.key.successor)
            }
            found.append(entry)
        }
        return RangePage(entries: found, revision: revision, next: nil)
    }

    /// The result of a transaction whose branch writes nothing; nil for any other.
    func result(of transaction: Transaction) -> TransactionResult? {
        let succeeded = transaction.compares.allSatisfy { compare in
            guard case .prefixEmpty(let prefix) = compare else { return compare.holds(for: entries[compare.key]) }
            return keys[position(of: prefix)...].first?.hasPrefix(prefix) != true
        }
        let branch = succeeded ? transaction.success : transaction.failure
        if branch.contains(where: \.writes) { return nil }
        return TransactionResult(
            succeeded: succeeded, revision: revision, results: branch.map { .got(entries[$0.key]) })
    }

    private mutating func put(_ entry: StoreEntry) {
        bytes += Self.size(entry)
        if let old = entries.updateValue(entry, forKey: entry.key) {
            bytes -= Self.size(old)
        } else {
            keys.insert(entry.key, at: position(of: entry.key))
        }
    }

    /// The index of the first key that is not before this one.
    private func position(of key: StoreKey) -> Int { keys.firstSortedIndex { $0 >= key } }

    private static func size(_ entry: StoreEntry) -> Int { entry.key.count + entry.value.count + 256 }
}
