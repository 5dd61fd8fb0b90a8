internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import FoundationEssentials

// A control connection carries one request and one reply, as JSON. A proxy outlives upgrades of the daemon, so a new
// field must be optional.

struct ProxyRequest: Codable, Sendable {
    /// Nil keeps it.
    var trust: ProxyTrust?
    var changed: [MachineID: ProxiedMachine] = [:]
    var removed: [MachineID] = []
    /// Whether the proxy exits after its reply.
    var stops = false
}

struct ProxyReply: Codable, Sendable {
    let ports: ProxyPorts
    let machines: Set<MachineID>
    /// Whether it has no connections.
    let isIdle: Bool
    /// Since the last reply.
    let records: [MachineID: [ConnectionRecord]]
}

extension ByteStream {
    func send(_ message: some Encodable) async throws {
        try await write(Array(JSONEncoder().encode(message)))
        endOutput()
    }

    func receive<Message: Decodable>(_ type: Message.Type) async throws -> Message {
        var data = Data()
        while data.count < 256 << 20, case let bytes = try await read(), !bytes.isEmpty {
            data.append(contentsOf: bytes)
        }
        // The decoder's error could quote a secret.
        guard let message = try? JSONDecoder().decode(type, from: data) else {
            throw CoveyError(.failure, "a control message of the egress proxy is incomplete or not valid")
        }
        return message
    }
}
