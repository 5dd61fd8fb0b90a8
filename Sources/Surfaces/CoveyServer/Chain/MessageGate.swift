internal import CoveyModel
internal import GRPCCore
internal import Synchronization

/// What the messages of a call are checked for.
struct MessageGate: Sendable {
    /// Throws once the caller's credential no longer holds.
    typealias Confirmation = @Sendable () async throws -> Void

    let method: String
    let rule: MethodRule
    let caller: Caller
    let audited: AuditedCall?
    let confirm: Confirmation?
    let streamsInput: Bool

    func admit(first message: some Sendable) async throws {
        audited?.describe(message, by: caller, rule)
        let scope = message as? any CallScope
        if let id = scope?.scopeRequestID {
            try checkRequestID(id)
            ObservedCall.current?.requestID.withLock { $0 = id }
        }
        // The caller may have held the message back.
        try await confirm?()
        if rule.scope == .tenant || rule.scope == .tenantOrAll {
            guard let name = scope?.scopeTenant else {
                throw CoveyError(.internalError, "the \(method) request does not specify a tenant")
            }
            try rule.admit(caller, tenant: name)
        }
        // A forwarded call has been recorded by the node that took it.
        if rule.isAudited, caller.node == nil { await audited?.begin() }
    }

    private func checkRequestID(_ id: String) throws(CoveyError) {
        let valid = id.utf8.count <= 128 && id.utf8.allSatisfy { (33...126).contains($0) }
        guard valid else {
            throw CoveyError(
                .invalid, "the request id must be at most 128 printable ASCII characters",
                remedy: "use a random UUID for each request, and reuse it for retries")
        }
    }
}

/// A call's messages, each of which is checked before anybody sees it.
struct AdmittedMessages<Message: Sendable>: AsyncSequence, Sendable {
    typealias Element = Message

    let base: RPCAsyncSequence<Message, any Error>
    let gate: MessageGate

    struct Iterator: AsyncIteratorProtocol {
        var base: RPCAsyncSequence<Message, any Error>.AsyncIterator
        let gate: MessageGate
        var first = true

        mutating func next() async throws -> Message? { try await next(isolation: nil) }

        mutating func next(isolation actor: isolated (any Actor)?) async throws(any Error) -> Message? {
            let message = try await base.next(isolation: actor)
            if let message, first {
                try await gate.admit(first: message)
                first = false
            } else if gate.streamsInput {
                // Also at the end, on which an upload takes effect.
                try await gate.confirm?()
            }
            return message
        }
    }

    func makeAsyncIterator() -> Iterator { Iterator(base: base.makeAsyncIterator(), gate: gate) }
}
