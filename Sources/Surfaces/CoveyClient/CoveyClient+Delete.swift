internal import CoveyModel
internal import CoveySystem

extension CoveyClient {
    /// A delete that also succeeds if its response is lost, and the resource is gone when it is retried.
    ///
    /// The daemon cannot repeat that response, since it no longer has the record. So the resource is read first.
    /// `delete` gets the name, and in a retry the ID: by then the name may have changed, or belong to another resource.
    ///
    /// - Throws: ``ErrorCode/outcomeUnknown`` if a retry finds nothing, and the caller may not read the resource.
    @_semantics("optimize.sil.specialize.generic.never")
    func deleting<Result: Sendable>(
        _ name: String, id: (Result) -> some CustomStringConvertible,
        _ delete: @Sendable (_ reference: String) async throws -> Result, readFirst read: () async throws -> Result
    ) async throws -> Result {
        // Inside the daemon there is no connection to lose.
        guard endpoint != nil else { return try await repeatable { try await delete(name) } }
        let before: Result?
        var isUnreadable: Bool = false
        do {
            before = try await read()
        } catch let error as CoveyError where [.denied, .notFound, .corrupt].contains(error.code) {
            // The delete is still sent: it has its own permission, and its attempt is audited.
            before = nil
            isUnreadable = error.code != .notFound
        }
        let retryReference: String = before.map { id($0).description } ?? name
        let attempts: Guarded<Int> = Guarded(0)
        do {
            return try await repeatable {
                attempts.use { $0 += 1 }
                return try await delete(attempts.use { $0 > 1 } ? retryReference : name)
            }
        } catch let error as CoveyError where error.code == .notFound {
            guard attempts.use({ $0 > 1 }) else { throw error }
            if let before { return before }
            guard isUnreadable else { throw error }
            throw CoveyError(
                .outcomeUnknown, "the response to the delete was lost, and its retry found nothing to delete",
                remedy: "check the name: if it is right, the delete has succeeded", resource: error.resource,
                retryable: false)
        }
    }
}

extension Sequence {
    /// For the read before a delete, where only a list can be read. Its error is never shown.
    func existing(where matches: (Element) -> Bool) throws(CoveyError) -> Element {
        guard let found = first(where: matches) else { throw CoveyError(.notFound, "it is not in the list") }
        return found
    }
}
