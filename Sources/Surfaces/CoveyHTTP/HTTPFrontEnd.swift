package import CoveyModel

/// Another product's API on the daemon's HTTP listener.
package protocol HTTPFrontEnd: Sendable {
    /// Answers a request, or returns false to leave it to Covey's own API and console.
    func serve(_ exchange: HTTPExchange) async throws -> Bool
}

extension Error {
    /// The message, causes and remedy in one line, since Docker's errors have no other fields.
    package var oneLine: String {
        let error = Problem(self).error
        return ([error.message] + error.causes).joined(separator: ": ") + (error.remedy.map { ": \($0)" } ?? "")
    }
}

extension CoveyError {
    package static func refusing(_ option: String, _ alternative: String) -> CoveyError {
        CoveyError(.unsupported, "Covey does not support \(option)", remedy: alternative)
    }
}
