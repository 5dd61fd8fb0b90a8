internal import CoveyModel

/// Lists, then watches from the revision after the list, and lists again after a compaction.
actor Follower<Subject: Sendable> {
    typealias Read = @Sendable (Identifier<Subject>, _ written: [StoreEntry]) async throws -> Subject?

    private let store: any Store
    private let prefix: StoreKey
    private let list: @Sendable () async throws -> Listing<Subject>
    private let identify: @Sendable (StoreKey) -> Identifier<Subject>?
    private let read: Read
    private var responses: WatchStream.Iterator?
    private var touched: [(key: StoreKey, written: [StoreEntry])] = []

    /// A follower.
    ///
    /// - Parameters:
    ///   - prefix: The keys whose changes count.
    ///   - list: Reads all.
    ///   - identify: What a key is about; nil for a key that this program does not know.
    ///   - read: Gives one from the entries that were written, or nil to skip the change.
    ///     Errors: ``ErrorCode/notFound``, ``ErrorCode/corrupt``.
    init(
        store: any Store, prefix: StoreKey, list: @escaping @Sendable () async throws -> Listing<Subject>,
        identify: @escaping @Sendable (StoreKey) -> Identifier<Subject>?,
        read: @escaping Read
    ) {
        self.store = store
        self.prefix = prefix
        self.list = list
        self.identify = identify
        self.read = read
    }

    /// Waits for the next change. After an error it resumes at the same event.
    func next() async throws -> Change<Subject> {
        while true {
            if let (key, written) = touched.first {
                let change = try await self.change(of: key, written)
                touched.removeFirst()
                if let change { return change }
                continue
            }
            guard let responses else {
                let listing = try await list()
                let stream = try await store.watch(prefix, from: listing.revision.next)
                self.responses = stream.makeAsyncIterator()
                return .listed(listing)
            }
            switch try await responses.next() {
            case .changes(let batch): touch(batch)
            case .compacted?, nil: self.responses = nil
            }
        }
    }

    private func touch(_ batch: WatchBatch) {
        var indices: [Identifier<Subject>: Int] = [:]
        for event in batch.events {
            let id = identify(event.key)
            let index = id.flatMap { indices[$0] } ?? touched.count
            if index == touched.count { touched.append((event.key, [])) }
            if let id { indices[id] = index }
            if case .put(let entry) = event { touched[index].written.append(entry) }
        }
    }

    private func change(of key: StoreKey, _ written: [StoreEntry]) async throws -> Change<Subject>? {
        guard let id = identify(key) else { return .setAside(nil, SetAside(key: key, reason: "unrecognized key")) }
        guard !written.isEmpty else { return .removed(id) }
        do { return try await read(id, written).map { .updated($0) } } catch let error as CoveyError
            where error.code == .notFound || error.code == .corrupt
        {
            return error.code == .notFound ? .removed(id) : .setAside(id, SetAside(key: key, reason: error.description))
        }
    }
}
