package import CoveyAPI
internal import CoveyModel
package import GRPCCore
internal import SwiftProtobuf

extension SystemService {
    package func shutdown(
        request: Covey_V1_ShutdownRequest, response: RPCWriter<Covey_V1_ShutdownResponse>, context call: ServerContext
    ) async throws {
        let work = HostShutdown(context: context)
        let report = { @Sendable (outcome: MachineShutdown) in
            try await response.write(
                .with {
                    $0.machine = Covey_V1_ResourceReference(ResourceReference("vm", outcome.name))
                    $0.done = outcome.isDone
                    $0.phase = outcome.phase.wire
                    if let node = outcome.node { $0.node = node }
                    if let warning = outcome.warning { $0.warning = warning }
                })
        }
        if request.cancel { return try await work.cancel(report: report) }
        let limit =
            request.hasDeadline ? .milliseconds(try request.deadline.milliseconds("deadline")) : HostShutdown.limit
        try await work.stop(within: limit, report: report)
    }
}
