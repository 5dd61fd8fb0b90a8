internal import CoveyModel
internal import FoundationEssentials
internal import GRPCCore

/// A call's messages, the first of which is read by itself.
///
/// `@unchecked`: the service reads the first message and then hands the reader to one stream, whose contract is one
/// reader; so the iterator is never used twice at once.
final class RequestReader<Message: Sendable>: @unchecked Sendable {
    private var iterator: RPCAsyncSequence<Message, any Error>.AsyncIterator

    init(_ messages: RPCAsyncSequence<Message, any Error>) { iterator = messages.makeAsyncIterator() }

    /// The next message; nil at the end.
    func next() async throws -> Message? { try await iterator.next() }

    /// The next message. Errors: ``ErrorCode/invalid`` at the end.
    func first() async throws -> Message {
        guard let message = try await next() else { throw CoveyError(.invalid, "the request stream is empty") }
        return message
    }

    /// What the messages after the first carry. Errors: ``ErrorCode/invalid`` for one that carries something else.
    func data(of what: String, _ read: @escaping @Sendable (Message) -> Data?) -> @Sendable () async throws -> [UInt8]?
    {
        {
            guard let message = try await self.next() else { return nil }
            guard let data = read(message) else {
                throw CoveyError(.invalid, "expected a data message in \(what)")
            }
            return [UInt8](data)
        }
    }
}
