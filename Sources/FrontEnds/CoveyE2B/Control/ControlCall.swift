internal import CoveyAPI
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes
internal import NIOCore

/// A request that is made with an API key.
struct ControlCall: Sendable {
    let exchange: HTTPExchange
    let target: RequestTarget
    let client: CoveyClient
    let body: Fields
    let server: E2BServer
    let key: String

    init(_ server: E2BServer, _ exchange: HTTPExchange, _ target: RequestTarget) async throws {
        let token = try? APITokenText(e2bKey: exchange.header("X-API-Key") ?? "")
        do {
            client = try await CoveyClient(server.keys.api, for: .remote(address: exchange.peer, token: token?.text))
        } catch let error as CoveyError where error.code == .unauthenticated {
            throw CoveyError(
                .unauthenticated, token == nil ? "the API key is not a Covey token" : error.message,
                remedy: "get one with covey e2b env")
        }
        (self.server, self.exchange, self.target, key) = (server, exchange, target, token?.id ?? "")
        body = try await Fields(json: exchange.content.json())
    }

    /// Clients take 409 for "already paused", so no error has it.
    static func status(of error: any Error) -> HTTPResponse.Status {
        let problem = Problem(error)
        return switch problem.error.code {
        case .unauthenticated: .unauthorized
        case .exhausted: .tooManyRequests
        case .conflict: problem.error.retryable ? .serviceUnavailable : .badRequest
        case .unsupported: .badRequest
        case .failure, .cancelled: .internalServerError
        default: problem.status
        }
    }

    func respond() async throws {
        var path = Array(target.path.drop { ["v2", "v3"].contains($0) })
        if path.first == "templates" { return try await TemplateRoutes(call: self).respond(to: path) }
        let id = path.count > 1 ? path[1] : ""
        if path.count > 1 { path[1] = "*" }
        switch "\(exchange.head.method) /\(path.joined(separator: "/"))" {
        case "POST /sandboxes":
            let id = try await server.keys.newID(key: key, seed: exchange.header("Idempotency-Key"))
            // The SDKs before 2.51 use the path without a version.
            let creation: SandboxCreation = try SandboxCreation(
                body, id: id, client: client, sendsDefaults: target.path.first == "sandboxes")
            let created: Sandbox
            do { created = try await creation.create() } catch let error as CoveyError { throw error.asSandboxLimit }
            try await exchange.reply(.created, access(to: created))
        case "GET /sandboxes": try await Listing(call: self).sandboxes()
        case "GET /sandboxes/*": try await exchange.reply(.ok, sandbox(id).details)
        case "GET /sandboxes/*/metrics": try await Listing(call: self).metrics(of: sandbox(id))
        case "DELETE /sandboxes/*":
            try await client.operations.complete(client.machines.delete(sandbox(id).vm, force: true))
            server.signedURLs.forget(id)
        case "POST /sandboxes/*/connect", "POST /sandboxes/*/resume": try await connect(sandbox(id))
        case "POST /sandboxes/*/timeout": try await running(id).setTimeout(body.timeout())
        case "POST /sandboxes/*/pause": try await pause(sandbox(id))
        case "POST /sandboxes/*/fork": try await fork(sandbox(id))
        case "PUT /sandboxes/*/network": try await setRules(sandbox(id))
        case "PUT /sandboxes/*/paused-retention":
            _ = try await sandbox(id)
            try body.allow()
        case "POST /sandboxes/*/snapshots": try await SnapshotRoutes(call: self).create(of: sandbox(id))
        case "GET /snapshots": try await SnapshotRoutes(call: self).list()
        case "POST /secrets": try await SecretRoutes(call: self).create()
        case "GET /secrets": try await SecretRoutes(call: self).list()
        case "GET /secrets/*": try await SecretRoutes(call: self).get(id)
        case "POST /secrets/*": try await SecretRoutes(call: self).update(id)
        case "DELETE /secrets/*": try await SecretRoutes(call: self).delete(id)
        case let route: throw CoveyError.refusing(route, "docs/HOWTO-sandboxes.md lists the alternatives")
        }
        if !exchange.hasBegun { try await exchange.reply(.noContent, nil) }
    }

    private func sandbox(_ id: String) async throws -> Sandbox {
        guard let found = try await Sandbox.find(id, client) else { throw CoveyError.notFound("sandbox", id) }
        return found
    }

    private func running(_ id: String) async throws -> Sandbox {
        let found = try await sandbox(id)
        guard found.isRunning else {
            throw CoveyError(.notFound, "sandbox \(id) is paused", remedy: "connect to it first")
        }
        return found
    }

    /// What a client needs to use a sandbox.
    private func access(to sandbox: Sandbox) async throws -> JSONValue {
        let token = try await server.keys.token(.envd, for: sandbox.id, key: key)
        let traffic = try await server.keys.token(.traffic, for: sandbox.id, key: key)
        server.signedURLs.remember(token, of: sandbox.id)
        let domain = server.domain ?? "\(HTTPListener.loopbackDomain):\(exchange.channel.localAddress?.port ?? 0)"
        return sandbox.summary.with(["envdAccessToken": token, "trafficAccessToken": traffic, "domain": domain])
    }

    private func connect(_ sandbox: Sandbox) async throws {
        try body.allow("timeout", "memory")
        let timeout = try body.timeout()
        if !sandbox.isRunning {
            try await sandbox.resume(for: timeout, cold: !body.flag("memory", default: true))
        } else if sandbox.machine.spec.expiresAt?.since(wallClockTime()) ?? .zero < timeout {
            try await sandbox.setTimeout(timeout)
        }
        try await exchange.reply(sandbox.isRunning ? .ok : .created, access(to: sandbox))
    }

    private func pause(_ sandbox: Sandbox) async throws {
        try body.allow("memory", "requireHealthyGuest")
        guard sandbox.isRunning else {
            return try await exchange.refuse(CoveyError(.conflict, "the sandbox is already paused"), status: .conflict)
        }
        if try body.flag("requireHealthyGuest"),
            try await client.machines.stats([sandbox.vm]).first?.figures?.guest == nil
        {
            throw CoveyError(.unavailable, "the guest agent does not respond")
        }
        try await sandbox.pause(keepsMemory: body.flag("memory", default: true))
    }

    private func fork(_ sandbox: Sandbox) async throws {
        try body.allow("count", "timeout")
        guard sandbox.isRunning else {
            throw CoveyError(
                .conflict, "sandbox \(sandbox.id) is paused", remedy: "connect to it first", retryable: false)
        }
        let count = try body.number("count") ?? 1
        guard (1...100).contains(count) else { throw CoveyError(.invalid, "count must be 1 to 100") }
        var results: [JSONValue] = []
        for copy in try await sandbox.fork(
            count: Int(count), as: server.keys.newID(key: key, seed: nil), timeout: body.timeout())
        {
            switch copy {
            case .success(let copy):
                let value = try await access(to: copy)
                results.append(["sandbox": value])
            case .failure(let error):
                results.append(["error": .fields(["code": Self.status(of: error).code, "message": error.oneLine])])
            }
        }
        try await exchange.reply(.created, results)
    }

    private func setRules(_ sandbox: Sandbox) async throws {
        try body.allow("allowOut", "denyOut", "allow_internet_access", "rules")
        var change = MachineChange()
        change.secrets = try NetworkRules.secrets(body, replacing: sandbox.machine.spec)
        change.egress =
            try NetworkRules.policy(body, allowsInternet: body.flag("allow_internet_access", default: true)).map {
                .policy($0)
            } ?? .inherited
        _ = try await client.machines.update(sandbox.vm, change)
    }
}
