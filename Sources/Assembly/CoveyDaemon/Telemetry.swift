internal import CoveyCluster
internal import CoveyModel
internal import CoveyOTLP
internal import CoveyRepositories
internal import CoveyServer
internal import CoveyTelemetry
internal import FoundationEssentials
internal import Logging

/// The daemon's metrics and traces. Neither is recorded unless it is configured.
struct Telemetry: Sendable {
    private let http: NodeAddress?
    private let tracer: OTLPTracer?
    private let logger: Logger

    /// Installs the backends of this process, so there must be only one.
    init(http: NodeAddress?, node: String, logger: Logger) {
        (self.http, self.logger) = (http, logger)
        if http != nil { _ = PrometheusRegistry.installed }
        do {
            tracer = try OTLPSettings(environment: ProcessInfo.processInfo.environment, node: node).map {
                OTLPTracer($0)
            }
        } catch {
            // As the OpenTelemetry specification asks, it does not keep the program from starting.
            logger.warning("traces are off", metadata: ["error": "\(error)", "remedy": "\(error.remedy ?? "")"])
            tracer = nil
        }
        tracer?.install()
    }

    func measured(_ store: any Store) -> any Store { http == nil ? store : MeasuredStore(base: store) }

    func loops(_ server: APIServer, _ state: StateStore, _ member: OwnMember?) -> [@Sendable () async throws -> Void] {
        var loops: [@Sendable () async throws -> Void] = []
        if let tracer {
            loops.append { try await tracer.run { logger.warning("cannot send traces", metadata: ["error": "\($0)"]) } }
        }
        loops.append {
            try await server.serveHTTP {
                PrometheusRegistry.installed.collect() + state.metrics(own: member?.votingEndpoint)
            }
        }
        return loops
    }
}
