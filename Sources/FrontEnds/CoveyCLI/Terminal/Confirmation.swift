internal import CoveyModel
internal import CoveySystem

/// A question on the terminal before data is destroyed.
enum Confirmation {
    /// Errors: ``ErrorCode/cancelled`` with the message `declined`, unless the reply is yes.
    static func ask(_ question: String, declined: String) async throws {
        Standard.error("\(question) [y/N] ")
        let reply = String(decoding: try await StandardStreams().read() ?? [], as: UTF8.self)
        guard ["y", "yes"].contains(InputText.trimmed(reply).lowercased()) else {
            throw CoveyError(.cancelled, declined)
        }
    }
}
