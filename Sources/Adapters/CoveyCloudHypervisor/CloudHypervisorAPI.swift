internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import FoundationEssentials

/// How a machine stands, in the VMM's words.
enum MachineState: String, Codable, Hashable, Sendable {
    case created = "Created"
    case running = "Running"
    case shutdown = "Shutdown"
    case paused = "Paused"
}

/// What a VMM says of itself.
struct PingAnswer: Codable, Hashable, Sendable {
    var version: String
}

/// What a VMM says of its machine: what this driver looks at.
struct InfoAnswer: Codable, Hashable, Sendable {
    var state: MachineState
    var devices: [String: JSONValue]?

    enum CodingKeys: String, CodingKey {
        case state
        case devices = "device_tree"
    }
}

/// The requests of one VMM's API, each with a deadline.
struct CloudHypervisorAPI: Sendable {
    private static let root = "/api/v1"
    private let client: UnixHTTPClient
    private let limit: Duration

    /// Speaks to the VMM of a socket. `limit` is for each answer.
    init(socket: String, reactor: Reactor, within limit: Duration = .seconds(10)) {
        client = UnixHTTPClient(socket: socket, reactor: reactor)
        self.limit = limit
    }

    func ping(within limit: Duration) async throws -> PingAnswer {
        try Self.decode(PingAnswer.self, try await send("GET", "vmm.ping", within: limit))
    }

    func info(within limit: Duration? = nil) async throws -> InfoAnswer {
        try Self.decode(InfoAnswer.self, try await send("GET", "vm.info", within: limit))
    }

    /// What has passed through each device, by its name. A disk that was never written has latencies of 2^64 - 1.
    func counters() async throws -> [String: [String: UInt64]] {
        try Self.decode([String: [String: UInt64]].self, try await send("GET", "vm.counters"))
    }

    func create(_ configuration: VMConfiguration) async throws { try await put("vm.create", configuration) }

    /// Boots what was created, which is where its devices are made.
    func boot(within limit: Duration) async throws { try await send("PUT", "vm.boot", within: limit) }

    func pause() async throws { try await send("PUT", "vm.pause") }

    func resume() async throws { try await send("PUT", "vm.resume") }

    func pressPowerButton() async throws { try await send("PUT", "vm.power-button") }

    func shutDownVMM() async throws { try await send("PUT", "vmm.shutdown") }

    func add(_ disk: VMConfiguration.Disk) async throws { try await put("vm.add-disk", disk) }

    func add(_ interface: InterfaceRequest, tap: SharedDescriptor) async throws {
        try await put("vm.add-net", interface, passing: tap)
    }

    func remove(_ device: String) async throws { try await put("vm.remove-device", RemoveDeviceRequest(id: device)) }

    func resize(disk: String, to size: ByteCount) async throws {
        try await put("vm.resize-disk", ResizeDiskRequest(id: disk, size: size.bytes))
    }

    private func put(_ action: String, _ body: some Encodable, passing: SharedDescriptor? = nil) async throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        try await send("PUT", action, body: Array(try encoder.encode(body)), passing: passing)
    }

    /// Errors: ``ErrorCode/failure`` with the VMM's words where it refuses.
    @discardableResult
    private func send(
        _ method: String, _ action: String, body: [UInt8]? = nil, passing: SharedDescriptor? = nil,
        within limit: Duration? = nil
    ) async throws -> [UInt8] {
        let answer = try await client.send(
            method, "\(Self.root)/\(action)", body: body, passing: passing, within: limit ?? self.limit)
        guard (200...299).contains(answer.status) else {
            throw CoveyError(
                .failure, "cloud-hypervisor refused \(action): \(Self.reason(answer.body) ?? "status \(answer.status)")"
            )
        }
        return answer.body
    }

    /// What it says of a refusal: a list of texts, the outermost first. Source: Cloud Hypervisor v53.0,
    /// vmm/src/api/http/mod.rs (`error_response`).
    static func reason(_ body: [UInt8]) -> String? {
        guard !body.isEmpty else { return nil }
        let texts: [String]
        do {
            texts = try JSONDecoder().decode([String].self, from: Data(body))
        } catch {
            texts = [String(decoding: body.prefix(512), as: UTF8.self)]
        }
        // The first ones only say that there was an error.
        let telling = texts.count > 1 ? texts.dropFirst() : texts[...]
        let text = telling.joined(separator: ": ").filter { !$0.isNewline }
        return text.isEmpty ? nil : String(text.prefix(1024))
    }

    private static func decode<T: Decodable>(_ type: T.Type, _ body: [UInt8]) throws(CoveyError) -> T {
        do { return try JSONDecoder().decode(type, from: Data(body)) } catch {
            throw CoveyError(.corrupt, "cloud-hypervisor sent a response that does not match its API")
        }
    }
}
