internal import AsyncHTTPClient
internal import CoveyAPI
internal import CoveyClient
internal import CoveyModel
internal import GRPCCore
internal import GRPCProtobuf
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL
internal import SwiftProtobuf

/// The same calls over HTTP and gRPC. Each client is its protocol's usual one for Swift, has one TLS connection, and
/// receives the whole response without decoding it.
struct HTTPCalls {
    private struct Undecoded: MessageDeserializer {
        func deserialize<Bytes: GRPCContiguousBytes>(_ bytes: Bytes) -> Int { bytes.count }
    }

    let grpc: RemoteCalls
    let port: Int

    /// The median seconds of `http-read`, `grpc-read`, `http-write` and `grpc-write` in each round.
    func costs(rounds: Int) async throws -> [String: [Double]] {
        let ca = try await CoveyClient.connect(to: DaemonEndpoint(socket: grpc.socket)) {
            try await $0.access.authority().certificate
        }
        var tls = TLSConfiguration.makeClientConfiguration()
        tls.trustRoots = .certificates(try NIOSSLCertificate.fromPEMBytes(Array(ca.utf8)))
        let http = HTTPClient(eventLoopGroupProvider: .singleton, configuration: .init(tlsConfiguration: tls))
        do {
            let result = try await grpc.connect { try await measure(rounds, http, $0, $1) }
            try await http.shutdown()
            return result
        } catch {
            try await http.shutdown()
            throw error
        }
    }

    private func measure(_ rounds: Int, _ http: HTTPClient, _ client: RemoteCalls.Client, _ token: GRPCCore.Metadata)
        async throws -> [String: [Double]]
    {
        func send(_ method: HTTPMethod, _ json: String?) async throws {
            var request = HTTPClientRequest(url: "https://localhost:\(port)/v1/vms/vm")
            request.method = method
            for value in token[stringValues: "authorization"] {
                request.headers.add(name: "Authorization", value: value)
            }
            request.body = json.map { .bytes(ByteBuffer(string: $0)) }
            let response = try await http.execute(request, timeout: .seconds(30))
            let body = try await response.body.collect(upTo: 1 << 20)
            guard response.status == .ok else { throw CoveyError(.failure, String(buffer: body)) }
        }
        // Every write has a value of its own, since one that changes nothing is cheaper.
        let calls: [String: (Int) async throws -> Void] = [
            "http-read": { _ in try await send(.GET, nil) },
            "http-write": { try await send(.PATCH, #"{"labels":{"n":"h\#($0)"}}"#) },
            "grpc-read": { _ in
                _ = try await client.unary(
                    request: ClientRequest(
                        message: Covey_V1_GetVirtualMachineRequest.with { $0.name = "vm" }, metadata: token),
                    descriptor: Covey_V1_VirtualMachines.Method.Get.descriptor, serializer: ProtobufSerializer(),
                    deserializer: Undecoded(), options: .defaults
                ) { try $0.message }
            },
            "grpc-write": { number in
                let update = Covey_V1_UpdateVirtualMachineRequest.with {
                    ($0.name, $0.labels) = ("vm", ["n": "g\(number)"])
                }
                _ = try await client.unary(
                    request: ClientRequest(message: update, metadata: token),
                    descriptor: Covey_V1_VirtualMachines.Method.Update.descriptor, serializer: ProtobufSerializer(),
                    deserializer: Undecoded(), options: .defaults
                ) { try $0.message }
            },
        ]
        var result: [String: [Double]] = [:]
        for _ in 0..<rounds {
            var times: [String: [Double]] = [:]
            for number in 0..<500 {
                for (name, call) in calls.shuffled() {
                    times[name, default: []].append(try await seconds { try await call(number) })
                }
            }
            for (name, all) in times { result[name, default: []].append(all.sorted()[all.count / 2]) }
        }
        return result
    }
}
