internal import CoveyAPI
internal import CoveyClient
internal import CoveyModel
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import SwiftProtobuf

/// Calls with a token over one TLS connection to loopback, by a client that ignores retry delays. The tenant has a VM `vm`.
struct RemoteCalls {
    typealias Client = GRPCClient<HTTP2ClientTransport.Posix>

    let socket: String
    let port: Int
    let tenant: String

    /// Seconds per call in each round. `health` needs no credential, `can-i` is authenticated and checks a permission, and
    /// `login` differs from `whoami` only in being audited.
    func costs(rounds: Int) async throws -> [String: [Double]] {
        try await connect { client, token in
            let (auth, vms) = (
                Covey_V1_Auth.Client(wrapping: client), Covey_V1_VirtualMachines.Client(wrapping: client)
            )
            let calls: [String: (Int) async throws -> Void] = [
                "health": { _ in _ = try await Grpc_Health_V1_Health.Client(wrapping: client).check(.init()) },
                "can-i": { _ in _ = try await auth.canI(.with { $0.permission = "vm:read" }, metadata: token) },
                "whoami": { _ in _ = try await auth.whoAmI(.init(), metadata: token) },
                "login": { _ in _ = try await auth.login(.init(), metadata: token) },
                "read": { _ in _ = try await vms.get(.with { $0.name = "vm" }, metadata: token) },
                "write": { number in
                    _ = try await vms.update(
                        .with { ($0.name, $0.labels) = ("vm", ["n": "\(number)"]) }, metadata: token)
                },
            ]
            var result: [String: [Double]] = [:]
            for _ in 0..<rounds {
                var times: [String: [Double]] = [:]
                for number in 0..<300 {
                    for (name, call) in calls.shuffled() {
                        times[name, default: []].append(try await seconds { try await call(number) })
                    }
                }
                for (name, all) in times { result[name, default: []].append(all.sorted()[all.count / 2]) }
            }
            return result
        }
    }

    /// The median seconds of a read in each round, from this daemon (`ours`) and from another (`other`), call by call.
    func compare(with other: RemoteCalls, rounds: Int) async throws -> [String: [Double]] {
        try await connect { client, token in
            try await other.connect { otherClient, otherToken in
                var result: [String: [Double]] = [:]
                for _ in 0..<rounds {
                    var times: [String: [Double]] = [:]
                    for _ in 0..<1000 {
                        for (name, client, token) in [("ours", client, token), ("other", otherClient, otherToken)]
                            .shuffled()
                        {
                            times[name, default: []].append(try await seconds { try await read(client, token) })
                        }
                    }
                    for (name, all) in times { result[name, default: []].append(all.sorted()[all.count / 2]) }
                }
                return result
            }
        }
    }

    /// Seconds of each of so many reads, 15 ms apart.
    func latencies(calls: Int) async throws -> [String: [Double]] {
        try await connect { client, token in
            var times: [Double] = []
            for _ in 0..<calls + 10 {
                times.append(try await seconds { try await read(client, token) })
                try await Task.sleep(for: .milliseconds(15))
            }
            return ["read": Array(times.dropFirst(10))]
        }
    }

    /// Reads in so many loops at once, until it is killed.
    func flood(loops: Int) async throws {
        try await connect { client, token in
            await withDiscardingTaskGroup { group in
                for _ in 0..<loops { group.addTask { while !Task.isCancelled { try? await read(client, token) } } }
            }
        }
    }

    private func read(_ client: Client, _ token: GRPCCore.Metadata) async throws {
        _ = try await Covey_V1_VirtualMachines.Client(wrapping: client).get(.with { $0.name = "vm" }, metadata: token)
    }

    func connect<T: Sendable>(_ body: (Client, GRPCCore.Metadata) async throws -> T) async throws -> T {
        let (ca, token) = try await CoveyClient.connect(to: DaemonEndpoint(socket: socket), tenant: tenant) { client in
            let ca = try await client.access.authority().certificate
            let token = try await client.access.createToken(CoveyClient.requestID(), role: "operator")
            return (ca, token.secret)
        }
        let transport = try HTTP2ClientTransport.Posix(
            target: .dns(host: "localhost", port: port),
            transportSecurity: .tls { $0.trustRoots = .certificates([.bytes(Array(ca.utf8), format: .pem)]) },
            config: .defaults { $0.connection.flushCoalescing = nil })
        return try await withGRPCClient(transport: transport) {
            try await body($0, ["authorization": "Bearer \(token)"])
        }
    }
}
