internal import CoveyAPI
internal import CoveyRepositories
internal import CoveySystem
internal import GRPCCore

/// A gRPC transport whose calls come from this process, so that they pass the same interceptors as any other.
final class DirectTransport: ServerTransport {
    typealias Bytes = [UInt8]
    private typealias Handler = @Sendable (RPCStream<Inbound, Outbound>, ServerContext) async -> Void

    private let handler = CallbackSlot<Handler>()
    private let (started, stopped) = (Latch(), Latch())

    func listen(streamHandler: @escaping @Sendable (RPCStream<Inbound, Outbound>, ServerContext) async -> Void) async {
        handler.set(streamHandler)
        started.raise()
        await stopped.wait()
    }

    func beginGracefulShutdown() { stopped.raise() }

    func waitUntilStarted() async { await started.wait() }

    func handle(_ stream: RPCStream<Inbound, Outbound>, _ context: ServerContext) async {
        await handler.callback?(stream, context)
    }
}

/// Gives each call of a front end its outer caller's identity, as the socket or the TLS listener would.
struct FrontEndAPI: InProcessAPI {
    let local = DirectTransport()
    let remote = DirectTransport()
    let guest = DirectTransport()
    let access: AccessCache

    func signature(of text: String, by tokenID: String) async throws -> String? {
        if let known = try await access.state().signature(of: text, by: tokenID) { return known }
        // Another node may have just created the token. Anybody can ask, so the store is not read for each request.
        return try await access.state(within: .milliseconds(100)).signature(of: text, by: tokenID)
    }

    func handle(_ stream: Stream, for caller: OuterCaller) async {
        let (transport, peer, identity): (DirectTransport, String, [String: String])
        switch caller {
        case .guest: (transport, peer, identity) = (guest, "unix:", [:])
        case .local(let uid, let gid, let groups):
            let rights = HostRights(uid: uid, gid: gid, groups: groups)
            (transport, peer, identity) = (
                local, "unix:", [CallChain.peerKey: "\(uid)", CallChain.rightsKey: rights.text]
            )
        case .delegate(let address, let id):
            (transport, peer, identity) = (remote, "http:\(address)", [CallChain.delegateKey: id])
        case .remote(let address, let token):
            (transport, peer, identity) = (
                remote, "http:\(address)", token.map { ["authorization": "Bearer \($0)"] } ?? [:]
            )
        }
        let parts = stream.inbound.map { part -> RPCRequestPart<[UInt8]> in
            guard case .metadata(var metadata) = part else { return part }
            for (key, value) in identity { metadata.replaceOrAddString(value, forKey: key) }
            return .metadata(metadata)
        }
        await withServerContextRPCCancellationHandle { cancellation in
            await withTaskCancellationHandler {
                await transport.handle(
                    RPCStream(
                        descriptor: stream.descriptor, inbound: .init(wrapping: parts), outbound: stream.outbound),
                    ServerContext(
                        descriptor: stream.descriptor, remotePeer: peer, localPeer: "", cancellation: cancellation))
            } onCancel: {
                cancellation.cancel()
            }
        }
    }
}
