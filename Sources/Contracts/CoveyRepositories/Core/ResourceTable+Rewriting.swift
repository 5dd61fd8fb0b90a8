internal import CoveyModel

extension ResourceTable where Resource.Spec: Equatable {
    /// Changes a spec without an operation. `change` has to be idempotent, and may be called several times.
    @discardableResult
    func rewriteSpec(_ id: Identifier<Resource>, _ change: (inout Loaded<Resource>) throws -> Void) async throws
        -> Resource
    {
        try await core.settle("changing \(noun) \(id)") {
            var loaded = try await load(id)
            let before = loaded.record.spec
            try change(&loaded)
            guard loaded.record.spec != before else { return loaded.resource }
            loaded.record.generation += 1
            var draft = Draft()
            draft.replace(
                loaded.specEntry, try Resource.specFormat.encode(loaded.record, over: loaded.specEntry.value))
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? loaded.resource.at(result.revision) : nil
        }
    }
}
