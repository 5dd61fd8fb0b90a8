package import CoveyAPI
internal import CoveyClient
package import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes
internal import NIOCore

/// E2B's API for sandboxes, translated into calls of the in-process client. It stores nothing.
package struct E2BServer: HTTPFrontEnd {
    /// The version of E2B's guest daemon whose behaviour this has. Clients enable features by it.
    static let envdVersion = "0.6.4"
    static let (envdPort, interpreterPort): (UInt16, UInt16) = (49983, 49999)

    let keys: SandboxKeys
    let signedURLs: SignedURLs
    let domain: String?
    let builds = TemplateBuilds()

    /// - Parameter domain: For the host names of ports; nil is below `localhost`, with the listener's port.
    package init(api: any InProcessAPI, domain: String?) {
        keys = SandboxKeys(api: api)
        (signedURLs, self.domain) = (SignedURLs(keys: keys), domain)
    }

    package func serve(_ exchange: HTTPExchange) async throws -> Bool {
        if let (port, id) = SandboxKeys.route(host: exchange.head.authority ?? "") {
            try await SandboxTraffic(server: self, exchange: exchange).respond(id: id, port: port, hasOwnOrigin: true)
            return true
        }
        let target = try RequestTarget(exchange.head.path ?? "/")
        if exchange.head.method == .put, target.path.starts(with: TemplateFiles.route) {
            do { try await TemplateFiles(keys: keys, exchange: exchange).receive(target) } catch {
                try await exchange.refuse(error, status: ControlCall.status(of: error))
            }
            return true
        }
        let (id, first) = (exchange.header("E2b-Sandbox-Id"), target.path.first)
        if id != nil || target.path == ["files"] && target["path"] ?? target["signature"] != nil {
            let port = exchange.header("E2b-Sandbox-Port").flatMap { UInt16($0) } ?? Self.envdPort
            try await SandboxTraffic(server: self, exchange: exchange).respond(id: id, port: port, hasOwnOrigin: false)
            return true
        }
        // The console has pages with some of these names.
        let shared = ["snapshots", "templates", "volumes", "secrets", "events"]
        guard
            ["sandboxes", "v2", "v3"].contains(first)
                || shared.contains(first ?? "") && exchange.header("X-API-Key") != nil
        else { return false }
        do { try await ControlCall(self, exchange, target).respond() } catch  where !exchange.hasBegun {
            try await exchange.refuse(error, status: ControlCall.status(of: error))
        }
        return true
    }
}

extension HTTPExchange {
    var peer: String { "\(channel.remoteAddress?.ipAddress ?? "unknown"):\(channel.remoteAddress?.port ?? 0)" }

    func reply(_ status: HTTPResponse.Status = .ok, _ value: (any JSONConvertible)?, headers: [String: String] = [:])
        async throws
    {
        try await send(
            status, ByteBuffer(string: value?.jsonValue.encoded() ?? ""), type: "application/json",
            headers: HTTPFields(pairs: headers.map { $0 }))
    }

    /// Clients repeat a request after 429 and 502 to 504, unless they are told not to.
    func refuse(_ error: any Error, status: HTTPResponse.Status) async throws {
        let known = Problem(error).error
        let repeats = known.retryable && known.code != .outcomeUnknown && known.code != .deadline
        try await reply(
            status, JSONValue.fields(["code": status.code, "message": error.oneLine]),
            headers: repeats ? ["Retry-After": "1"] : ["Should-Retry": "false"])
    }
}

extension HTTPFields {
    /// Leaves out names that are not valid.
    init(pairs: [(String, String)]) {
        self.init(pairs.compactMap { name, value in HTTPField.Name(name).map { HTTPField(name: $0, value: value) } })
    }
}

extension Fields {
    /// Refuses every other member that has a value.
    func allow(_ known: String...) throws {
        guard
            let other = members.filter({ !known.contains($0.key) && $0.value != [:] && $0.value != .array([]) }).keys
                .min()
        else { return }
        throw CoveyError.refusing("the option \(other)", "omit it; docs/HOWTO-sandboxes.md lists the alternatives")
    }

    func flag(_ key: String, default standard: Bool) throws -> Bool { members[key] == nil ? standard : try flag(key) }

    /// The member `timeout`, in seconds.
    func timeout() throws -> Duration {
        let seconds = try number("timeout") ?? 300
        guard (0...365 * 86400).contains(seconds) else {
            throw CoveyError(.invalid, "timeout is out of range", remedy: "use 0 seconds to 365 days")
        }
        return .seconds(max(seconds, 1))
    }
}
