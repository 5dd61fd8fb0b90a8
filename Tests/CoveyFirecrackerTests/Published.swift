import CoveyModel
import CoveySystem
import CoveyTesting
import Testing

/// The part of Firecracker's published API that the driver uses.
enum Published {
    static func table() throws -> APITable { try APITable(try readText(parentFolder(#filePath) + "/api.txt")) }
}

/// Expects an error of a kind, and gives it back.
@discardableResult
func expectError(
    _ code: ErrorCode, _ location: SourceLocation = #_sourceLocation, _ body: () async throws -> Void
) async -> CoveyError? {
    do {
        try await body()
        Issue.record("nothing was thrown", sourceLocation: location)
    } catch {
        let error = CoveyError.wrapping(error)
        #expect(error.code == code, "\(error)", sourceLocation: location)
        return error
    }
    return nil
}
