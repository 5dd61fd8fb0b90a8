package import CoveyAPI
internal import CoveyModel
package import GRPCCore
internal import SwiftProtobuf

extension SystemService {
    package func shutdown(
        request: Covey_V1_ShutdownRequest, response: RPCWriter<Covey_V1_ShutdownResponse>, context call: ServerContext
    ) async throws {
        let work = HostShutdown(context: context)
        let tell = { @Sendable (outcome: HostShutdown.Outcome) in
            try await response.write(
                .with {
                    $0.machine = Covey_V1_ResourceReference(ResourceReference("vm", outcome.machine.metadata.name))
                    $0.done = outcome.isDone
                    $0.phase = outcome.machine.status.phase.wire
                })
        }
        if request.cancel { return try await work.cancel(tell: tell) }
        let limit =
            request.hasDeadline ? .milliseconds(try request.deadline.milliseconds("deadline")) : HostShutdown.limit
        try await work.stop(within: limit, tell: tell)
    }
}
