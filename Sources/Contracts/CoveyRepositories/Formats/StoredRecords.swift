package import CoveyModel

/// A store's records at one revision, and the changes that a ``FormatMigration`` makes to them.
package struct StoredRecords: Sendable {
    private let stored: [String: StoreEntry]
    /// Nil deletes the key.
    private var changes: [String: JSONValue?] = [:]

    init(_ entries: [StoreEntry]) {
        stored = Dictionary(entries.map { ($0.key.text, $0) }) { _, last in last }
    }

    /// The stored keys that match a pattern, sorted. In `vm/*/*/spec`, each `*` is one part of a key.
    package func keys(matching pattern: String) -> [String] {
        let expected = pattern.split(separator: "/")
        return stored.keys.filter { key in
            key.split(separator: "/").elementsEqual(expected) { $1 == "*" || $0 == $1 }
        }.sorted()
    }

    /// A record with its envelope: `{"v":1,"kind":"vm.spec","data":{…}}`. Assigning nil deletes it.
    ///
    /// A value that is not JSON reads as nil, and is never changed.
    package subscript(key: String) -> JSONValue? {
        get { changes[key] ?? original(key) }
        set {
            let original = original(key)
            guard original != nil || stored[key] == nil else { return }
            changes[key] = newValue == original ? .none : .some(newValue)
        }
    }

    /// One for each change, which fails if another writer has changed the key.
    func transactions() throws -> (writes: [Transaction], deletions: [Transaction]) {
        var writes: [Transaction] = []
        var deletions: [Transaction] = []
        for (name, value) in changes.sorted(by: { $0.key < $1.key }) {
            let key = StoreKey(name)
            let unchanged = Compare.modRevision(key, stored[name]?.modRevision ?? .zero)
            if let value {
                writes.append(Transaction(compares: [unchanged], success: [.put(key, try RecordCoding.encode(value))]))
            } else {
                deletions.append(Transaction(compares: [unchanged], success: [.delete(key)]))
            }
        }
        return (writes, deletions)
    }

    private func original(_ key: String) -> JSONValue? {
        stored[key].flatMap { try? RecordCoding.decode(JSONValue.self, $0.value) }
    }
}
