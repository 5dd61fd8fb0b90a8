package import CoveyAPI
internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
package import CoveyModel
internal import CoveySystem
internal import HTTPTypes
internal import Logging
internal import NIOCore

/// What the daemon's configuration says of the Docker API.
package struct DockerSettings: Sendable {
    let socket: String
    let group: UInt32?
    /// The memory of a container that sets no limit.
    let memory: ByteCount

    package init(socket: String, group: UInt32?, memory: ByteCount) {
        (self.socket, self.group, self.memory) = (socket, group, memory)
    }
}

/// Serves the Docker Engine API on a Unix socket, by calling Covey's API as the socket's peer.
package struct DockerServer: Sendable {
    static let version = "1.44"
    static let oldestVersion = "1.24"

    let api: any InProcessAPI
    let settings: DockerSettings
    /// In a cluster, this node's name; otherwise nil.
    let node: String?
    let execs = ExecTable()
    let terminals = Terminals()
    /// The ids of the running builds that have `--pull`. Each build's mirror also gets the requests of the others.
    let pullingBuilds: Guarded<Set<String>> = Guarded([])
    let guests: GuestSockets
    let logger = Logger(label: "covey.docker")

    package init(api: any InProcessAPI, settings: DockerSettings, node: String?) {
        (self.api, self.settings, self.node) = (api, settings, node)
        guests = GuestSockets(socket: settings.socket + ".guests", logger: logger)
    }

    /// Runs until it is cancelled. A failure is logged, and does not stop the daemon.
    ///
    /// - Parameter onAttempt: Is called when the socket listens, or cannot be bound.
    package func run(onAttempt: @escaping @Sendable () -> Void) async {
        var pause = Duration.seconds(1)
        while !Task.isCancelled {
            do { try await serve(onListening: onAttempt) } catch  where !Task.isCancelled {
                onAttempt()
                logger.error(
                    "cannot serve the Docker API", metadata: ["socket": "\(settings.socket)", "error": "\(error)"])
                // Back off: no event says that the socket can be bound again.
                try? await Task.sleep(for: pause)
                pause = min(pause * 2, .seconds(300))
            } catch { return }
        }
    }

    /// A client for what the front end does by itself.
    func ownClient() async throws -> CoveyClient { try await CoveyClient(api, for: .local(uid: 0, gid: 0, groups: [])) }

    private func serve(onListening: @escaping @Sendable () -> Void) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask {
                try await HTTPListener.serve(socket: settings.socket, group: settings.group, onListening: onListening) {
                    exchange in
                    guard let peer = try await UnixPeer.of(exchange.channel).get(), let groups = peer.groups else {
                        throw CoveyError(.unauthenticated, "cannot identify the calling user")
                    }
                    try await respond(exchange, as: .local(uid: peer.uid, gid: peer.gid, groups: groups))
                }
            }
            group.addTask {
                try await HTTPListener.serve(socket: guests.socket, group: nil) { try await respond($0, as: .guest) }
            }
            group.addTask { await guests.run(try await ownClient(), isCluster: node != nil) }
        }
    }

    private func respond(_ exchange: HTTPExchange, as caller: OuterCaller) async throws {
        do {
            let target = try RequestTarget(exchange.head.path ?? "/")
            let (route, name) = try Route.find(exchange.head.method.rawValue, target.path)
            let client = try await CoveyClient(api, for: caller)
            try await route.handle(
                Call(server: self, exchange: exchange, caller: caller, client: client, target: target, name: name))
        } catch  where !exchange.hasBegun {
            let problem = Problem(error)
            let status: HTTPResponse.Status =
                problem.status != .unprocessableContent
                ? problem.status
                : [.unsupported: .badRequest, .unauthenticated: .unauthorized][problem.error.code]
                    ?? .internalServerError
            try await exchange.send(
                status, text: JSONValue.fields(["message": error.oneLine]).encoded() + "\n", type: Call.json)
        }
    }
}
