internal import CoveyAPI
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes

/// Checks and routes a request to a sandbox. It acts as the API key that issued its token.
struct SandboxTraffic: Sendable {
    /// Clients look for "was not found".
    static let gone = Problem(.badGateway, "the sandbox was not found: it was killed, is paused or has timed out")

    let server: E2BServer
    let exchange: HTTPExchange

    /// - Parameter hasOwnOrigin: Whether the host name is the sandbox's, and so not the console's.
    func respond(id named: String?, port: UInt16, hasOwnOrigin: Bool) async throws {
        let rpc = port == E2BServer.envdPort ? ConnectCall(exchange) : nil
        do {
            guard hasOwnOrigin || [E2BServer.envdPort, E2BServer.interpreterPort].contains(port) else {
                throw CoveyError.refusing("ports by header", "send the name from get_host() as the Host")
            }
            let sandbox = try await awake(
                server.keys.reportingFailure(from: exchange.peer) { try await admit(named, port: port) })
            do {
                try await exchange.whileConnected {
                    guard rpc?.isStream != false else { return try await route(to: sandbox, port: port, rpc) }
                    try await exchange.asStream { try await route(to: sandbox, port: port, rpc) }
                }
            } catch let error
                as CoveyError
            {
                if try await Sandbox.find(sandbox.id, sandbox.client)?.isRunning == true { throw error }
                // After a stream breaks, clients ask for the health and explain it themselves.
                throw exchange.hasBegun ? Problem(.badGateway, "the sandbox has stopped") : Self.gone
            }
        } catch {
            if let rpc { return try await rpc.fail(error) }
            guard !exchange.hasBegun else { throw error }
            let known = Problem(error).error
            try await exchange.refuse(
                error,
                status: known.code == .exhausted && !known.retryable ? .init(code: 507) : ControlCall.status(of: error))
        }
    }

    private func admit(_ named: String?, port: UInt16) async throws -> Sandbox {
        var (id, token) = (named ?? "", exchange.header("X-Access-Token"))
        let (path, traffic) = (exchange.head.path ?? "/", exchange.header("E2B-Traffic-Access-Token"))
        if port == E2BServer.envdPort, token == nil, path.hasPrefix("/files?") {
            (token, id) = try await server.signedURLs.sandbox(
                of: RequestTarget(path), writes: exchange.head.method != .get)
        }
        // The interpreter's clients manage contexts with the traffic token alone.
        let needsAccess =
            port == E2BServer.envdPort
            || port == E2BServer.interpreterPort && (traffic == nil || !path.hasPrefix("/contexts"))
        let isAnonymous = !needsAccess && traffic == nil
        let key =
            isAnonymous
            ? try await server.keys.owner(of: id)
            : try await server.keys.key(of: needsAccess ? token : traffic, needsAccess ? .envd : .traffic, for: id)
        guard let key else { throw Self.gone }
        // Without a name, calls are made in the key's own tenant.
        let client = try await CoveyClient(
            server.keys.api, for: .delegate(address: exchange.peer, tokenID: key), tenant: "")
        guard let sandbox = try await Sandbox.find(id, client) else { throw Self.gone }
        guard !isAnonymous || sandbox.options.isPublic else {
            throw CoveyError(.denied, "this sandbox is not public", remedy: "send the header E2B-Traffic-Access-Token")
        }
        return sandbox
    }

    private func awake(_ sandbox: Sandbox) async throws -> Sandbox {
        if !sandbox.isRunning {
            guard sandbox.options.resumes, sandbox.machine.spec.suspends else { throw Self.gone }
            try await sandbox.wake()
        } else if sandbox.machine.status.phase != .running || sandbox.machine.pendingFork != nil {
            _ = try await sandbox.client.machines.wait(sandbox.machine.metadata.id, within: .seconds(120)) {
                $0.status.phase == .running && $0.pendingFork == nil || Sandbox($0, sandbox.client)?.isRunning != true
            }
        }
        return sandbox
    }

    private func route(to sandbox: Sandbox, port: UInt16, _ rpc: ConnectCall?) async throws {
        if port == E2BServer.interpreterPort {
            return try await Interpreter(sandbox: sandbox, exchange: exchange).respond()
        }
        guard port == E2BServer.envdPort else {
            return try await PortProxy(sandbox: sandbox, port: port, exchange: exchange).respond()
        }
        let target = try RequestTarget(exchange.head.path ?? "/")
        let user = rpc?.user ?? target["username"] ?? sandbox.machine.spec.sandboxUser
        let files = sandbox.client.files(of: sandbox.vm, user: user)
        switch (exchange.head.method, target.path.first, rpc) {
        case (.get, "health", _): try await exchange.reply(.noContent, nil)
        case (.get, "files", _):
            try await FileTransfer(files: files, exchange: exchange, path: target["path"]).download()
        case (.post, "files", _):
            try await FileTransfer(files: files, exchange: exchange, path: target["path"]).upload()
        case (.post, "process.Process", let rpc?):
            try await ProcessMethods(sandbox: sandbox, user: user, call: rpc).respond()
        case (.post, "filesystem.Filesystem", let rpc?): try await FileMethods(files: files, call: rpc).respond()
        default: throw CoveyError.refusing("this route of envd", "docs/HOWTO-sandboxes.md lists what is served")
        }
    }
}
