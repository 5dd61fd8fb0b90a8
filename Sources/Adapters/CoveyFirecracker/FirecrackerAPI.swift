internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import FoundationEssentials

/// A Firecracker's API on its socket.
struct FirecrackerAPI: Sendable {
    private let client: UnixHTTPClient

    /// The API on a socket; nothing is opened yet.
    init(socket: String, reactor: Reactor) { client = UnixHTTPClient(socket: socket, reactor: reactor) }

    /// Sends a request. Returns what it answers; `null` where that is nothing.
    ///
    /// Errors: ``ErrorCode/failure`` with Firecracker's own words where it refuses, ``ErrorCode/unavailable``,
    /// ``ErrorCode/corrupt``, ``ErrorCode/deadline``.
    @discardableResult
    func send(_ request: FirecrackerRequest, within limit: Duration = .seconds(10)) async throws -> JSONValue {
        let (status, bytes) = try await client.send(
            request.method, request.path, body: try request.body.map(Self.bytes), within: limit)
        if status == 204 || bytes.isEmpty && status < 300 { return .null }
        let answer: JSONValue
        do { answer = try JSONDecoder().decode(JSONValue.self, from: Data(bytes)) } catch {
            throw CoveyError(.corrupt, "Firecracker responded to \(request.method) \(request.path) with invalid JSON")
        }
        guard status < 300 else {
            let reason = answer["fault_message"]?.text.map(Self.oneLine) ?? "status \(status), without a reason"
            throw CoveyError(.failure, "Firecracker refused \(request.method) \(request.path): \(reason)")
        }
        return answer
    }

    /// How the machine stands.
    func state(within limit: Duration = .seconds(10)) async throws -> FirecrackerState {
        let answer = try await send(.describe, within: limit)
        guard let state = answer["state"]?.text.flatMap(FirecrackerState.init(rawValue:)) else {
            throw CoveyError(.corrupt, "Firecracker did not report a valid VM state")
        }
        return state
    }

    /// Its version.
    func version(within limit: Duration) async throws -> String {
        try await send(.version, within: limit)["firecracker_version"]?.text ?? "unknown"
    }

    private static func bytes(_ body: JSONValue) throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Array(try encoder.encode(body))
    }

    private static func oneLine(_ text: String) -> String {
        String(text.split(whereSeparator: \.isNewline).joined(separator: "; ").prefix(1000))
    }
}

/// How a machine stands, in Firecracker's words.
enum FirecrackerState: String, Hashable, Sendable {
    case notStarted = "Not started"
    case running = "Running"
    case paused = "Paused"
}
