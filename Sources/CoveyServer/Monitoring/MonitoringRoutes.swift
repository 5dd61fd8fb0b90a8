internal import CoveyAPI
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyTelemetry
internal import HTTPTypes
internal import Hummingbird
internal import HummingbirdCore

/// `/healthz`, `/readyz`, `/metrics` and `/discovery`.
struct MonitoringRoutes: Sendable {
    private static let permission = Permission(.metrics, .read)

    let context: ServiceContext
    let gate: HTTPGate
    let shutdown: ShutdownSignal
    /// The metrics that the daemon keeps itself.
    let recorded: @Sendable () -> [MetricFamily]

    func add(to router: Router<HTTPCall>) {
        router.get("healthz") { _, _ in "ok\n" }
        router.get("readyz") { _, _ in
            // The cache bounds what callers without a credential cost the store.
            let isReady = !shutdown.isRaised ? (try? await context.access.state()) != nil : false
            return isReady ? Response(text: "ok\n") : Response(.serviceUnavailable, text: "not ready\n")
        }
        router.get("metrics") { request, call in
            await gate.respond(to: request, call, needing: Self.permission) {
                Response(
                    text: try await metrics().map(\.text).joined(), type: "text/plain; version=0.0.4; charset=utf-8")
            }
        }
        router.get("discovery") { request, call in
            await gate.respond(to: request, call, needing: Self.permission) {
                let groups = try await targets(askedAs: request.head.authority)
                return Response(text: try ModelPrinter.object(groups, .json), type: "application/json")
            }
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
