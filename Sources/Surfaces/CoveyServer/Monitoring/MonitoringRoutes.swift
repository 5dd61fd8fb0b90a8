internal import CoveyAPI
internal import CoveyHTTP
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyTelemetry
internal import GRPCCore
internal import HTTPTypes
internal import NIOCore

/// `/healthz`, `/readyz`, `/metrics` and `/discovery`.
struct MonitoringRoutes: Sendable {
    static let paths: Set = ["healthz", "readyz", "metrics", "discovery"]

    let context: ServiceContext
    let authenticator: Authenticator
    let limiter: CallLimiter
    let audit: AuditLog?
    let shutdown: Latch
    /// The metrics that the daemon keeps itself.
    let recorded: @Sendable () -> [MetricFamily]

    func respond(to path: String, _ exchange: HTTPExchange) async throws {
        switch path {
        case "healthz": try await exchange.send(text: "ok\n")
        case "readyz":
            // The cache bounds what callers without a credential cost the store.
            let isReady = !shutdown.isRaised ? (try? await context.access.state()) != nil : false
            try await exchange.send(isReady ? .ok : .serviceUnavailable, text: isReady ? "ok\n" : "not ready\n")
        case "metrics":
            let text = try await admitted(exchange, to: path) { try await metrics().map(\.text).joined() }
            try await exchange.send(text: text, type: "text/plain; version=0.0.4; charset=utf-8")
        case _:
            let groups = try await admitted(exchange, to: path) { try await targets(askedAs: exchange.head.authority) }
            try await exchange.send(text: try ModelPrinter.object(groups, .json), type: "application/json")
        }
    }

    /// Applies the credentials, limits and audit log of the API.
    private func admitted<T>(_ exchange: HTTPExchange, to path: String, _ body: () async throws -> T) async throws -> T
    {
        let peer = exchange.channel.remoteAddress
        let (address, method) = (
            peer?.ipAddress ?? "unknown", MethodDescriptor(fullyQualifiedService: "HTTP", method: path)
        )
        let audited = audit.map { AuditedCall($0, method: method, source: "\(address):\(peer?.port ?? 0)") }
        do {
            let (caller, _) = try await authenticator.logIn(
                exchange.headers[.authorization], nil, from: address, limiter)
            audited?.identify(caller)
            let ticket = try await limiter.admit(caller, .reads, streamsInput: false)
            defer { ticket?.close() }
            try caller.require(Permission(.metrics, .read), in: nil)
            return try await body()
        } catch {
            if !(error is Throttled) { await audited?.end(error) }
            throw error
        }
    }

    private func metrics() async throws -> [MetricFamily] {
        let stored = try? await withDeadline(.seconds(8), "collecting metrics") {
            let machines = try await context.repositories.machines.list(nil).items
            return try await ClusterMetrics(context: context).collect(machines)
                + NodeMetrics(context: context).machines(machines)
        }
        var up = MetricFamily("covey_store_up", .gauge, "Whether this scrape could read the store.")
        up.add(stored == nil ? 0 : 1)
        return try await NodeMetrics(context: context).daemon() + [up] + (stored ?? []) + recorded()
    }

    /// Source: Prometheus's HTTP service discovery.
    private struct TargetGroup: Encodable {
        let targets: [String]
        let labels: [String: String]
    }

    /// A node that is down stays a target, so that its scrapes fail.
    private func targets(askedAs authority: String?) async throws -> [TargetGroup] {
        try await context.repositories.nodes.list().items.compactMap { node in
            guard let address = node.status.httpAddress else { return nil }
            let isUnnamed = address.isLoopback || address.isWildcard
            guard let target = !isUnnamed ? "\(address)" : node.metadata.id == context.settings.node ? authority : nil
            else { return nil }
            return TargetGroup(
                targets: [target],
                labels: ["instance": node.metadata.name, "__scheme__": address.isLoopback ? "http" : "https"])
        }
    }
}
