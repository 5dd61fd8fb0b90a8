internal import CoveyAPI
internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes
internal import NIOCore

/// One request, with a client that has its caller's rights.
struct Call: Sendable {
    static let json = "application/json"
    static let tar = "application/x-tar"

    let server: DockerServer
    let exchange: HTTPExchange
    let caller: OuterCaller
    let client: CoveyClient
    let target: RequestTarget
    /// The name or id in the path.
    let name: String

    /// A query parameter; nil if it is missing or empty.
    subscript(parameter: String) -> String? { target[parameter]?.unlessEmpty }

    func all(_ parameter: String) -> [String] {
        target.query.filter { $0.name == parameter }.compactMap(\.value.unlessEmpty)
    }

    func flag(_ parameter: String) -> Bool {
        !["0", "no", "false", "none"].contains(self[parameter]?.lowercased() ?? "0")
    }

    func number(_ parameter: String) throws -> Int? {
        guard let text = self[parameter] else { return nil }
        guard let number = Int32(text) else { throw CoveyError(.invalid, "\(parameter) must be a whole number") }
        return Int(number)
    }

    func time(_ parameter: String) throws -> Timestamp? {
        try self[parameter].flatMap { $0 == "0" ? nil : try Timestamp(docker: $0) }
    }

    func filters(_ known: String...) throws -> Filters { try Filters(self["filters"], known: known) }

    func body() async throws -> Fields { try Fields(json: await exchange.content.json()) }

    /// Passes on a body of any size.
    func upload(to write: ByteSink) async throws { while let part = try await nextPart() { try await write(part) } }

    func nextPart() async throws -> [UInt8]? { try await exchange.content.next().map { Array($0.readableBytesView) } }

    func reply(_ value: some JSONConvertible, status: HTTPResponse.Status = .ok) async throws {
        try await exchange.send(status, text: value.jsonValue.encoded() + "\n", type: Self.json)
    }

    func reply(fields: KeyValuePairs<String, any JSONConvertible>, status: HTTPResponse.Status = .ok) async throws {
        try await reply(JSONValue.fields(fields), status: status)
    }

    func done(_ status: HTTPResponse.Status = .noContent) async throws { try await exchange.send(status, text: "") }

    /// Sends the head of a streamed response now.
    func begin(_ type: String = Call.json) async throws { try await exchange.stream([], type: type) }

    /// Sends one line of a streamed response.
    func emit(_ value: JSONValue) async throws {
        try await exchange.stream((value.encoded() + "\n").utf8, type: Self.json)
    }

    /// Runs work that reports its progress in lines. After the first line, an error is a line too.
    func withProgress(_ work: () async throws -> Void) async throws {
        do { try await work() } catch  where exchange.hasBegun {
            try await emit(.fields(["error": error.oneLine, "errorDetail": ["message": error.oneLine]]))
        }
        try await exchange.endStream()
    }
}

extension HTTPFields {
    init(named pairs: KeyValuePairs<String, String>) {
        self.init(pairs.compactMap { name, value in HTTPField.Name(name).map { HTTPField(name: $0, value: value) } })
    }
}

extension Timestamp {
    /// Reads seconds since 1970, RFC 3339, or a duration before now.
    init(docker text: String) throws {
        if let seconds = Double(text), (0..<2e11).contains(seconds) {
            self.init(milliseconds: Int64(seconds * 1000))
        } else if let time = Timestamp(text) ?? Duration(text: text).map({ wallClockTime().advanced(by: .zero - $0) }) {
            self = time
        } else {
            throw CoveyError(
                .invalid, "\(text) is not a time", remedy: "use seconds since 1970, or a duration such as 10m")
        }
    }

    var seconds: Int64 { milliseconds / 1000 }
}
