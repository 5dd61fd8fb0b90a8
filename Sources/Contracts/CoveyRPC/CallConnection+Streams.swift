package import GRPCCore
internal import Synchronization

extension CallConnection {
    /// The client's side of the call.
    package func clientStream<Bytes: GRPCContiguousBytes & Sendable>(
        _ descriptor: MethodDescriptor
    ) -> RPCStream<RPCAsyncSequence<RPCResponsePart<Bytes>, any Error>, RPCWriter<RPCRequestPart<Bytes>>.Closable> {
        hold(.method(descriptor.fullyQualifiedMethod))
        let responses = Parts<RPCResponsePart<Bytes>>(self) { frame in
            switch frame {
            case .metadata(let metadata): return (.metadata(metadata), false)
            case .message(let bytes): return (.message(Bytes(bytes)), false)
            case .status(let status, let trailers): return (.status(status, trailers), true)
            case .method, .end, .heartbeat: throw CallFrame.malformed
            }
        }
        let isWhole = descriptor.type?.isRequestStreaming == false
        let requests = PartWriter<RPCRequestPart<Bytes>>(connection: self, last: .end) { part in
            switch part {
            case .metadata(let metadata): (.metadata(metadata), isWhole)
            case .message(let bytes): (.message(bytes.withUnsafeBytes { Array($0) }), isWhole)
            }
        }
        return RPCStream(
            descriptor: descriptor, inbound: .init(wrapping: responses), outbound: .init(wrapping: requests))
    }

    /// The server's side of the call, after its method has been read.
    ///
    /// - Parameter identity: Replaces these keys of the request's metadata.
    package func serverStream(
        _ descriptor: MethodDescriptor, identity: [String: String]
    ) -> RPCStream<RPCAsyncSequence<RPCRequestPart<[UInt8]>, any Error>, RPCWriter<RPCResponsePart<[UInt8]>>.Closable> {
        let requests = Parts<RPCRequestPart<[UInt8]>>(self) { frame in
            switch frame {
            case .metadata(var metadata):
                for (key, value) in identity { metadata.replaceOrAddString(value, forKey: key) }
                return (.metadata(metadata), false)
            case .message(let bytes): return (.message(bytes), false)
            case .end: return (nil, true)
            case .method, .status, .heartbeat: throw CallFrame.malformed
            }
        }
        let isWhole = descriptor.type?.isResponseStreaming == false
        let responses = PartWriter<RPCResponsePart<[UInt8]>>(connection: self, last: nil) { part in
            switch part {
            case .metadata(let metadata): (.metadata(metadata), isWhole)
            case .message(let bytes): (.message(bytes), isWhole)
            case .status(let status, let trailers): (.status(status, trailers), false)
            }
        }
        return RPCStream(
            descriptor: descriptor, inbound: .init(wrapping: requests), outbound: .init(wrapping: responses))
    }
}

private final class Parts<Element: Sendable>: AsyncSequence, AsyncIteratorProtocol, Sendable {
    private let connection: CallConnection
    private let convert: @Sendable (CallFrame) throws -> (part: Element?, isLast: Bool)
    private let hasEnded = Atomic(false)

    init(_ connection: CallConnection, convert: @escaping @Sendable (CallFrame) throws -> (Element?, Bool)) {
        self.connection = connection
        self.convert = convert
    }

    func makeAsyncIterator() -> Parts { self }

    func next() async throws -> Element? {
        if hasEnded.load(ordering: .relaxed) { return nil }
        let (part, isLast) = try convert(try await connection.read())
        hasEnded.store(isLast, ordering: .relaxed)
        return part
    }
}

private struct PartWriter<Element: Sendable>: ClosableRPCWriterProtocol {
    let connection: CallConnection
    let last: CallFrame?
    /// A frame is held if the next one follows at once.
    let convert: @Sendable (Element) -> (frame: CallFrame, isHeld: Bool)

    func write(_ part: Element) async throws {
        let (frame, isHeld) = convert(part)
        if isHeld { connection.hold(frame) } else { try await connection.write(frame) }
    }

    func write(contentsOf parts: some Sequence<Element>) async throws { for part in parts { try await write(part) } }

    /// A producer that returns because it was cancelled has not completed its request.
    func finish() async {
        guard let last, !Task.isCancelled else { return }
        do { try await connection.write(last) } catch { connection.abort(with: error) }
    }

    func finish(throwing error: any Error) { connection.abort(with: error) }
}
