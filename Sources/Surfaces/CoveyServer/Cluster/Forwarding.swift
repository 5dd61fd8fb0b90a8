internal import CoveyAPI
package import CoveyModel
internal import CoveyRepositories
internal import CoveyTelemetry
internal import GRPCCore

/// A call needs the host of another node. The call chain then forwards the whole call to that node.
///
/// It must be thrown before the call has had an effect, read a second message or written a response.
package struct OnOtherNode: Error {
    /// The node.
    package let node: NodeID
    /// What the caller gets if the call cannot be forwarded.
    package let refusal: CoveyError

    /// Creates the error.
    package init(_ node: NodeID, refusal: CoveyError) {
        self.node = node
        self.refusal = refusal
    }
}

/// A call's messages, read once by its handler and, from the beginning, once more if it is forwarded.
// Safe: the forwarder reads only after the handler has thrown, and each reads from one task at a time.
final class ReplayableMessages<Message: Sendable>: AsyncSequence, AsyncIteratorProtocol, @unchecked Sendable {
    private var iterator: RPCAsyncSequence<Message, any Error>.AsyncIterator
    fileprivate var first: Message?
    private var hasEnded = false

    init(_ messages: RPCAsyncSequence<Message, any Error>) { iterator = messages.makeAsyncIterator() }

    /// The ``CallScope/scopeTenant`` of the first message, once that has been read.
    var tenant: String? { (first as? any CallScope)?.scopeTenant }

    func makeAsyncIterator() -> ReplayableMessages { self }

    func next() async throws -> Message? {
        guard !hasEnded, let message = try await iterator.next() else {
            hasEnded = true
            return nil
        }
        if first == nil { first = message }
        return message
    }

    /// Each write waits for the other node's flow control, and so passes it on to the caller.
    fileprivate func replay(to writer: RPCWriter<Message>) async throws {
        if let first { try await writer.write(first) }
        while let message = try await next() { try await writer.write(message) }
    }
}

extension PeerPool {
    /// Makes a call again on another node, and relays its responses. Cancelling the task cancels it there.
    func forward<Input, Output: Sendable>(
        _ method: MethodDescriptor, to node: NodeID, for caller: Caller, _ messages: ReplayableMessages<Input>,
        responses: RPCWriter<Output>
    ) async throws {
        let named = messages.tenant ?? ""
        // Of the caller's own metadata nothing is passed on.
        var metadata = GRPCCore.Metadata()
        if let rights = caller.forwarded(in: named.isEmpty ? caller.home : try Tenant(named)) {
            metadata.addBinary(rights, forKey: Caller.forwardedKey)
        }
        if let parent = ObservedCall.traceparent { metadata.addString(parent, forKey: TraceContext.header) }
        // On the wire every kind of call is a bidirectional stream.
        try await call(node) { client in
            try await client.bidirectionalStreaming(
                request: StreamingClientRequest(metadata: metadata) { try await messages.replay(to: $0) },
                descriptor: method,
                serializer: AnyMessageCoder<Input>(), deserializer: AnyMessageCoder<Output>(),
                options: Self.streamOptions
            ) { response in
                for try await message in response.messages { try await responses.write(message) }
            }
        }
    }
}

extension ServiceContext {
    /// Lets a VM's node answer a call that any node could store, but only that one can see take effect.
    func preferNode(of machine: VirtualMachine) async throws {
        guard peers != nil, Caller.current?.node == nil, let node = machine.status.node, node != settings.node,
            try await silent(among: [node]).isEmpty, try await repositories.nodes.get(node).status.address != nil
        else { return }
        throw OnOtherNode(node, refusal: CoveyError(.internalError, "the call was not forwarded"))
    }

    /// Calls the node that ``OnOtherNode`` names, for a handler that needs several nodes and cannot be forwarded.
    @_semantics("optimize.sil.specialize.generic.never")
    func call<T>(_ other: OnOtherNode, _ body: (PeerPool.Client) async throws -> T) async throws -> T {
        guard let peers, Caller.current?.node == nil else { throw other.refusal }
        return try await peers.call(other.node, body)
    }
}
