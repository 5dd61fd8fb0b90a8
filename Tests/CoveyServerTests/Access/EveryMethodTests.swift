import CoveyClient
import CoveyModel
import CoveyRepositories
import GRPCCore
import GRPCNIOTransportHTTP2Posix
import HTTPTypes
import SwiftProtobuf
import Synchronization
import Testing

@testable import CoveyAPI
@testable import CoveyHTTP
@testable import CoveyServer

/// The methods come from the service descriptors. Who may call which is written down here a second time, by their names.
@Suite("Every method, with every kind of credential", .timeLimit(.minutes(10)))
struct EveryMethodTests {
    private struct Plain: MessageSerializer, MessageDeserializer {
        func serialize<Bytes: GRPCContiguousBytes>(_ message: [UInt8]) throws -> Bytes { Bytes(message) }
        func deserialize<Bytes: GRPCContiguousBytes>(_ bytes: Bytes) throws -> [UInt8] {
            bytes.withUnsafeBytes(Array.init)
        }
    }

    private static let forAnybody: Set = ["Health/Check"]
    private static let forAnyCredential = forAnybody.union([
        "Health/Watch", "ServerReflection/ServerReflectionInfo", "Monitoring/Version", "Auth/WhoAmI", "Auth/Login",
        "Auth/CanI", "Auth/GetCA", "Auth/ListPermissions", "Auth/CreateLoginURL", "Auth/Logout", "Auth/Exchange",
        "Auth/OpenListener",
    ])
    private static let workloads: Set = [
        "VirtualMachines", "Consoles", "Shells", "Streams", "Images", "Registries", "Catalogs", "Kernels", "Volumes",
        "Snapshots", "Pools", "Networks", "Operations", "Events", "Tasks", "Backups", "Secrets", "Services",
        "Stacks", "Trash",
    ]
    private static let forNodes = PeerService.declaration.rules.keys.map { $0.split(separator: "/").map(String.init) }
        .map {
            APIDescriptors.Method(
                service: $0[0], name: $0[1], input: "", inputFields: [], clientStreaming: true, serverStreaming: true)
        }

    private static func allows(_ role: String, _ method: APIDescriptors.Method) -> Bool {
        let service = String(method.service.split(separator: ".").last ?? "")
        let path = "\(service)/\(method.name)"
        let reads = [
            "Get", "List", "Watch", "Wait", "ListExecs", "ListPorts", "ListConnections", "GetFigures", "Count",
            "ListStores", "GetApplied",
        ]
        .contains(
            method.name)
        switch role {
        case "nobody": return forAnybody.contains(path)
        case "stranger": return forAnyCredential.contains(path)
        case "viewer":
            return allows("stranger", method) || workloads.contains(service) && reads
                || ["Tenants/Get", "Nodes/Explain", "Monitoring/MachineHistory"].contains(path)
        case "operator":
            return allows("viewer", method) || service == "Files"
                || workloads.contains(service) && !["Share", "ImportSnapshot", "RotateKey"].contains(method.name)
        case "admin":
            return allows("operator", method) || ["Tokens", "Roles"].contains(service) || path == "Audit/List"
        default: return service != "Peers"
        }
    }

    private let descriptors: APIDescriptors
    private var methods: [APIDescriptors.Method] { descriptors.methods + Self.forNodes }

    init() throws { descriptors = try APIDescriptors() }

    /// A message that names tenant `team` and nothing else.
    private func request(_ type: String, depth: Int = 0) throws -> [UInt8] {
        guard depth < 2, let bytes = descriptors.file(declaring: type)?.first else { return [] }
        let messages = try Google_Protobuf_FileDescriptorProto(serializedBytes: bytes).messageType
        let fields = messages.first { type.hasSuffix(".\($0.name)") }?.field ?? []
        for field in fields where ["tenant", "start", "header"].contains(field.name) {
            let value =
                field.name == "tenant"
                ? Array("team".utf8) : try request(String(field.typeName.dropFirst()), depth: depth + 1)
            return [UInt8(field.number << 3 | 2), UInt8(value.count)] + value
        }
        return []
    }

    /// Calls each method, and checks that just those that a role lacks end with `refusal`.
    private func check(
        _ client: PeerPool.Client, _ metadata: GRPCCore.Metadata, as role: String,
        refusal: RPCError.Code = .permissionDenied
    ) async throws {
        for method in methods {
            // Without a token in field 2 it would create one, which takes more.
            let message = try request(method.input) + (method.name == "CreateLoginURL" ? [0x12, 1, 0x78] : [])
            var code: RPCError.Code?
            do {
                try await client.bidirectionalStreaming(
                    request: StreamingClientRequest(metadata: metadata) { try await $0.write(message) },
                    descriptor: MethodDescriptor(fullyQualifiedService: method.service, method: method.name),
                    serializer: Plain(), deserializer: Plain(), options: PeerPool.options
                ) { response in
                    _ = try response.accepted.get()
                    // A watch never ends; one message or many are checked before the answer begins.
                    if method.clientStreaming { for try await _ in response.messages {} }
                }
            } catch let error as RPCError { code = error.code }
            // The fake registry refuses an empty password.
            let isRefused = code == .permissionDenied || code == .unauthenticated && method.name != "CheckLogin"
            #expect(Self.allows(role, method) ? !isRefused : code == refusal, "\(role): \(method.path): \(code as Any)")
        }
    }

    /// The same over every HTTP route.
    private func check(_ http: RawHTTP, as role: String, refusal: Int = 403) async throws {
        for endpoint in try Endpoint.all(APITypes()) {
            let rpc = endpoint.rpc.descriptor
            let method = try #require(methods.first { $0.path == rpc.fullyQualifiedMethod })
            let path = endpoint.route.path.replacing("{tenant}", with: "team").replacing(/\{\w+\}/, with: "x")
            let query = [("tenant", "team"), ("path", "/x")].filter { endpoint.query[$0.0] != nil }
            let status = try await http.status(
                endpoint.route.method.rawValue, "/v1/\(path)?" + query.map { "\($0)=\($1)" }.joined(separator: "&"),
                headers: endpoint.route.form == .socket ? RawHTTP.handshake : [],
                body: rpc.method == "CreateLoginURL" ? #"{"token":"x"}"# : "")
            let isRefused = status == 403 || status == 401
            #expect(Self.allows(role, method) ? !isRefused : status == refusal, "\(role): \(path): \(status)")
        }
    }

    @Test("every RPC has an HTTP route")
    func routes() {
        let own = descriptors.methods.map(\.path).filter { $0.hasPrefix("covey.v1.") }
        #expect(Set(APIServices.routes.map { "covey.v1.\($0.rpc)" }) == Set(own))
    }

    @Test("without a valid credential only the health check answers")
    func invalid() async throws {
        #expect(methods.count > 120)
        try await TestCluster.with(nodes: 2, http: HTTPLimits()) { cluster in
            let (expired, revoked) = (
                try await cluster.token("cluster-admin", in: nil, ttl: .seconds(60)),
                try await cluster.token("cluster-admin", in: nil)
            )
            let valid = try APITokenText(try await cluster.token("cluster-admin", in: nil))
            try await cluster.local { try await $0.access.deleteToken(revoked) }
            cluster.clock.offset.withLock { $0 = .seconds(60) }
            let guessed = valid.text.replacing(valid.secret, with: String(valid.secret.reversed()))
            try await cluster.stock(on: 1) { client in
                for token in [nil, expired, revoked, guessed, "jwt.forged"] {
                    try await check(client, .bearer(token), as: "nobody", refusal: .unauthenticated)
                    try await check(cluster.http(token), as: "nobody", refusal: 401)
                }
                var forged: GRPCCore.Metadata = [CallChain.peerKey: "0", CallChain.rightsKey: "0 0"]
                forged.addBinary(Array("default\nteam\n*:*\nnode:*\nuid:0".utf8), forKey: Caller.forwardedKey)
                try await check(client, forged, as: "nobody", refusal: .unauthenticated)
            }
        }
    }

    @Test(
        "a role reaches its methods and no others, directly, over HTTP and forwarded by a node",
        arguments: ["stranger", "viewer", "operator", "admin", "cluster-admin"])
    func roles(_ role: String) async throws {
        try await TestCluster.with(nodes: 2, http: HTTPLimits()) { cluster in
            try await cluster.local { try await $0.tenants.create("team") }
            let token =
                role == "stranger"
                ? try await cluster.token("admin", in: "other")
                : try await cluster.token(role, in: role == Role.clusterAdmin ? nil : "team")
            let authenticator = Authenticator(
                AccessCache(cluster.repositories.access) { .zero }, nodes: cluster.repositories.nodes,
                now: cluster.repositories.now, verify: nil)
            var forwarded = GRPCCore.Metadata()
            let caller = try await authenticator.caller(.bearer(token))
            forwarded.addBinary(try #require(caller.forwarded(in: try Tenant("team"))), forKey: Caller.forwardedKey)
            try await cluster.hosts[0].peers.call(cluster.hosts[1].id) { try await check($0, forwarded, as: role) }
            try await check(cluster.http(token), as: role)
            try await cluster.stock { try await check($0, .bearer(token), as: role) }
        }
    }
}
