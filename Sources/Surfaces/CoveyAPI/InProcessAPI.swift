package import GRPCCore

/// For whom a front end in the daemon's process makes a call.
package enum OuterCaller: Sendable {
    /// The peer of a Unix socket, as the kernel reports it.
    case local(uid: UInt32, gid: UInt32, groups: [UInt32])
    /// A client at an address, written as `HOST:PORT`, with the token that it sent.
    case remote(address: String, token: String?)
    /// A guest of the default tenant. It may manage that tenant's workloads, and has no permission for the host.
    case guest
    /// A client for whom the front end acts as the API token with this id, having checked a ``InProcessAPI/signature(of:by:)``.
    case delegate(address: String, tokenID: String)
}

/// The API for front ends in the daemon's process. Their calls pass the same interceptors as any other.
package protocol InProcessAPI: Sendable {
    /// The server's end of a call.
    typealias Stream = RPCStream<
        RPCAsyncSequence<RPCRequestPart<[UInt8]>, any Error>, RPCWriter<RPCResponsePart<[UInt8]>>.Closable
    >

    /// 64 hexadecimal digits that only the cluster and the holder of an API token can compute; nil if it has been revoked.
    func signature(of text: String, by tokenID: String) async throws -> String?

    /// Serves one call, until it ends or the task is cancelled.
    func handle(_ stream: Stream, for caller: OuterCaller) async
}
