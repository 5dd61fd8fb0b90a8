internal import CoveyModel
internal import CoveyPKI
internal import CoveySystem
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import NIOCore
internal import NIOSSL
internal import Synchronization

/// Makes transports to the nodes of a cluster. A node is recognised by the hash of the CA that it presents, not by its name.
final class RemoteConnection: Sendable {
    private let caHash: String
    private let token: String?
    private let identity: (certificate: [UInt8], key: [UInt8])?
    private let sawOtherCA = Atomic(false)

    /// Errors: ``ErrorCode/unauthenticated`` without a credential, ``ErrorCode/invalid`` without a CA.
    init(_ api: RemoteAPI) throws {
        token = api.token
        guard api.token != nil || api.certificate != nil else {
            throw CoveyError(
                .unauthenticated, "there is no credential for \(DaemonEndpoint.remote(api))",
                remedy: "set COVEY_TOKEN, or run covey login")
        }
        guard token?.utf8.allSatisfy({ (33...126).contains($0) }) ?? true else {
            throw CoveyError(.unauthenticated, "the token is damaged", remedy: "copy it again, on one line")
        }
        let text = try token.flatMap { $0.hasPrefix(APITokenText.prefix) ? try APITokenText($0) : nil }
        guard let hash = api.caHash ?? text?.caHash else {
            throw CoveyError(
                .invalid, "the credential is not an API token, so it does not name the API's CA",
                remedy: "give what covey auth ca prints on a node to covey login --ca, or set COVEY_CA")
        }
        caHash = hash
        identity = try api.certificate.map { path in
            let (certificate, key) = (try readFile(path), try readFile(api.key ?? path))
            guard (try? NIOSSLCertificate.fromPEMBytes(certificate))?.isEmpty == false,
                (try? NIOSSLPrivateKey(bytes: key, format: .pem)) != nil
            else {
                throw CoveyError(
                    .invalid, "cannot read the client certificate \(path) and its key",
                    remedy: "give --cert and --key files in PEM form, without a passphrase")
            }
            return (certificate, key)
        }
    }

    /// What adds the token to each call.
    var interceptors: [any ClientInterceptor] { token.map { [BearerToken(token: $0)] } ?? [] }

    /// Why no node has served, given the last one's failure.
    func refusal(after failure: CoveyError?, at endpoint: DaemonEndpoint) -> CoveyError {
        guard !sawOtherCA.load(ordering: .relaxed) else {
            return CoveyError(
                .unauthenticated, "the server's certificate is not valid under the CA that this credential names",
                remedy: "check the address and this computer's clock; if the CA was rotated, ask for a new token")
        }
        // The daemon has said it itself.
        if let failure, failure.code == .unavailable, failure.causes.isEmpty { return failure }
        let cause = failure?.causes.last ?? "no answer"
        return CoveyError(
            .unavailable,
            "cannot reach the covey daemon at \(endpoint): \(cause.contains("refused") ? "connection refused" : cause)",
            remedy: "check the address, that the daemon runs with api.listen set, and that its port is open")
    }

    /// A transport to the first of some servers that takes a connection, also after a connection is lost.
    func transport(to servers: [String], config: CoveyClient.Transport.Config) async throws -> CoveyClient.Transport {
        var addresses: [GRPCNIOTransportCore.SocketAddress] = []
        for server in servers {
            let (host, port) = try RemoteAPI.split(server)
            var names = NameResolvers.DNS().resolver(for: .dns(host: host, port: Int(port))).names.makeAsyncIterator()
            addresses += (try? await names.next())?.endpoints.flatMap(\.addresses) ?? []
        }
        guard !addresses.isEmpty else {
            throw CoveyError(
                .unavailable, "cannot resolve \(servers.joined(separator: ","))", remedy: "check the host name",
                retryable: false)
        }
        var registry = NameResolverRegistry()
        registry.registerFactory(FixedAddresses.Resolver())
        var config = config
        config.http2.authority = RemoteAccess.serverName
        return try .init(
            target: FixedAddresses(addresses: addresses), transportSecurity: security, config: config,
            resolverRegistry: registry)
    }

    private var security: CoveyClient.Transport.TransportSecurity {
        .tls { config in
            (config.serverCertificateVerification, config.trustRoots) = (.noHostnameVerification, .certificates([]))
            if let identity {
                config.certificateChain = [.bytes(identity.certificate, format: .pem)]
                config.privateKey = .bytes(identity.key, format: .pem)
            }
            config.customVerificationCallback = { [self] presented, promise in
                let chain = (try? presented.map { try PeerCertificate(der: $0.toDERBytes()) }) ?? []
                let authorities = chain.dropFirst().filter { (try? $0.hash) == caHash }
                guard chain.first?.isValid(under: authorities) == true else {
                    sawOtherCA.store(true, ordering: .relaxed)
                    return promise.succeed(.failed)
                }
                promise.succeed(.certificateVerified(VerificationMetadata(nil)))
            }
        }
    }
}

private struct BearerToken: ClientInterceptor {
    let token: String

    func intercept<Input: Sendable, Output: Sendable>(
        request: StreamingClientRequest<Input>, context: ClientContext,
        next: (StreamingClientRequest<Input>, ClientContext) async throws -> StreamingClientResponse<Output>
    ) async throws -> StreamingClientResponse<Output> {
        var request = request
        request.metadata.addString("Bearer \(token)", forKey: "authorization")
        return try await next(request, context)
    }
}

/// A target whose addresses are tried in order.
private struct FixedAddresses: ResolvableTarget {
    struct Resolver: NameResolverFactory {
        func resolver(for target: FixedAddresses) -> NameResolver {
            let result = NameResolutionResult(endpoints: [Endpoint(addresses: target.addresses)], serviceConfig: nil)
            let names = AsyncThrowingStream<NameResolutionResult, any Error> { result }
            return NameResolver(names: RPCAsyncSequence(wrapping: names), updateMode: .pull)
        }
    }

    let addresses: [GRPCNIOTransportCore.SocketAddress]
}
