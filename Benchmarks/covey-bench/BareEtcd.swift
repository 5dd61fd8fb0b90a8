internal import CoveyEtcdStore
internal import Foundation
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix

/// etcd by its generated client alone: one connection to one member, nothing between a call and its answer.
final class BareEtcd {
    private let client: GRPCClient<HTTP2ClientTransport.Posix>
    private let keys: Etcdserverpb_KV.Client<HTTP2ClientTransport.Posix>
    private let work: Task<Void, any Error>

    /// The first member of an address.
    init(_ place: String) throws {
        let client = GRPCClient(transport: try EtcdTransport.make(EtcdAddress(place).endpoints[0]))
        self.client = client
        keys = Etcdserverpb_KV.Client(wrapping: client)
        work = Task { try await client.runConnections() }
    }

    func put(_ key: String, _ value: [UInt8]) async throws {
        var request = Etcdserverpb_PutRequest()
        request.key = Data("bare/\(key)".utf8)
        request.value = Data(value)
        _ = try await keys.put(request)
    }

    func close() {
        client.beginGracefulShutdown()
        work.cancel()
    }
}
