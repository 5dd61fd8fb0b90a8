/// The result of `body`, or nil if it throws ``ErrorCode/notFound``.
package func ifFound<T>(_ body: () async throws -> T) async throws -> T? {
    do { return try await body() } catch let error as CoveyError where error.code == .notFound { return nil }
}
