internal import CoveyModel
package import GRPCCore
internal import SwiftProtobuf

/// Serializes a protobuf message whose type is not known to be one at compile time, as in an interceptor.
package struct AnyMessageCoder<Message>: MessageSerializer, MessageDeserializer {
    /// Creates a coder.
    package init() {}

    package func serialize<Bytes: GRPCContiguousBytes>(_ message: Message) throws -> Bytes {
        guard let message = message as? any SwiftProtobuf.Message else { throw notProtobuf }
        return Bytes(try message.serializedBytes() as [UInt8])
    }

    package func deserialize<Bytes: GRPCContiguousBytes>(_ bytes: Bytes) throws -> Message {
        guard let type = Message.self as? any SwiftProtobuf.Message.Type,
            let message = try type.init(serializedBytes: bytes.withUnsafeBytes { [UInt8]($0) }) as? Message
        else { throw notProtobuf }
        return message
    }

    private var notProtobuf: CoveyError { CoveyError(.internalError, "\(Message.self) is not a protobuf message") }
}
