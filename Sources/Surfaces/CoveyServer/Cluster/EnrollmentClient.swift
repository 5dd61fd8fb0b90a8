internal import CoveyAPI
package import CoveyModel
internal import FoundationEssentials
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import SwiftProtobuf

/// Calls the voters of a cluster without a certificate: to join it, and to check in.
package struct EnrollmentClient: Sendable {
    private typealias Client = Covey_Peer_Enrollment.Client<HTTP2ClientTransport.Posix>

    /// `HOST[:PORT]` of each voter to try.
    private let voters: [String]

    /// Creates a client for voters given as `HOST[:PORT]`.
    package init(voters: [String]) { self.voters = voters }

    private var brief: CallOptions {
        var options = CallOptions.defaults
        options.timeout = .seconds(4)
        return options
    }

    /// The token's secret is sent only to a server whose certificate comes from the CA that the token pins.
    func enroll(_ node: Node, token: TokenText, publicKey: String) async throws -> Enrollment {
        try await askVoters { voter, host, port in
            let ca = try await fetchCA(host, port, pinnedBy: token)
            var request = Covey_Peer_EnrollRequest()
            request.protocol = EnrollmentService.protocolVersion
            (request.tokenID, request.tokenSecret, request.publicKey) = (token.id, token.secret, publicKey)
            request.node = Covey_V1_Node(node)
            let answer = try await connect(host, port, trusting: ca) {
                try await $0.enroll(request, options: PeerPool.options)
            }
            return Enrollment(
                cluster: answer.cluster, ca: ca, certificate: answer.certificate,
                store: answer.hasStore ? answer.store : nil, endpoints: answer.endpoints, voter: voter)
        }
    }

    /// Whether the token's cluster has a record of the node.
    func isKnown(_ node: NodeID, token: TokenText) async throws -> Bool {
        let ca = try await askVoters { _, host, port in try await fetchCA(host, port, pinnedBy: token) }
        return try await !checkIn(node, trusting: ca, proof: nil).isRemoved
    }

    /// Asks whether a node has been removed. With a proof of its key, a member gets a new certificate.
    package func checkIn(
        _ node: NodeID, trusting ca: String, proof: [UInt8]?
    ) async throws -> (isRemoved: Bool, certificate: String?) {
        let request = Covey_Peer_CheckInRequest.with {
            $0.node = "\(node)"
            if let proof { $0.proof = Data(proof) }
        }
        return try await askVoters { _, host, port in
            let answer = try await connect(host, port, trusting: ca) { try await $0.checkIn(request, options: brief) }
            return (answer.removed, answer.hasCertificate ? answer.certificate : nil)
        }
    }

    private func fetchCA(_ host: String, _ port: UInt16, pinnedBy token: TokenText) async throws -> String {
        let ca = try await connect(host, port, trusting: nil) {
            try await $0.getCA(.init(), options: brief).certificate
        }
        guard TokenText.hash(of: ca) == token.caHash else {
            throw CoveyError(
                .denied, "the join token belongs to another cluster than that of \(host), or to its former CA",
                remedy: "create a token on the cluster that this host is to join")
        }
        return ca
    }

    private func askVoters<T>(_ body: (_ voter: String, _ host: String, _ port: UInt16) async throws -> T) async throws
        -> T
    {
        var failure = CoveyError(.invalid, "no voter's address is known", remedy: "add --peer ADDRESS")
        for voter in voters {
            guard let (host, port) = NodeAddress.split(voter) else {
                throw CoveyError(.invalid, "\"\(voter)\" is not a valid peer", remedy: "write HOST or HOST:PORT")
            }
            do { return try await body(voter, host, port + 1) } catch let error as RPCError {
                if error.isFromDaemon { throw CoveyError(error) }
                failure = CoveyError(
                    .unavailable, "cannot reach the cluster at \(voters.joined(separator: " or ")): \(error.message)",
                    remedy:
                        "check that a voter's daemon runs and that TCP port \(port + 1) is open, or name one with --peer",
                    retryable: false)
            }
        }
        throw failure
    }

    private func connect<T: Sendable>(
        _ host: String, _ port: UInt16, trusting ca: String?, _ body: (Client) async throws -> T
    ) async throws -> T {
        let security = HTTP2ClientTransport.Posix.TransportSecurity.tls { config in
            config.serverCertificateVerification = ca == nil ? .noVerification : .noHostnameVerification
            if let ca { config.trustRoots = NodeTLS.trusting(ca) }
        }
        let transport = try HTTP2ClientTransport.Posix(node: host, port: port, name: "join.covey", security: security)
        let client = GRPCClient(transport: transport)
        // A graceful shutdown would wait for a connection that is never established.
        let connections = Task { try await client.runConnections() }
        defer { connections.cancel() }
        return try await body(Client(wrapping: client))
    }
}
