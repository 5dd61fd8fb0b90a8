internal import CoveyClient
internal import CoveyModel

/// Waits through the daemon's restarts for a change of membership.
struct MembershipWait {
    private static let limit = Duration.seconds(180)
    /// The cluster works while voters are being added, so that is waited for less long, and never fails the command.
    private static let votersLimit = Duration.seconds(60)

    let global: GlobalOptions

    /// Errors: why an `init` was rolled back; ``ErrorCode/deadline``.
    func until(_ goal: ClusterStatus.State) async throws -> ClusterStatus {
        let start = ContinuousClock.now
        var (last, hasSaid): (CoveyError?, Bool) = (nil, false)
        while start.duration(to: .now) < Self.limit {
            do {
                let status = try await global.connect { try await $0.cluster.status() }
                if status.state == goal {
                    if isComplete(status) || start.duration(to: .now) > Self.votersLimit { return status }
                    if !hasSaid, !global.quiet, status.nodes.count > 2 {
                        Standard.error("covey: waiting for the voters\n")
                    }
                    hasSaid = true
                } else if status.state != .changing {
                    throw status.lastError
                        ?? CoveyError(
                            .conflict, "the daemon is \(status.state.rawValue) after its restart", remedy: "see its log"
                        )
                }
            } catch let error as CoveyError where error.code == .unavailable && error.retryable {
                last = error
            }
            // A daemon that restarts has no connection to announce it on.
            try await Task.sleep(for: .milliseconds(250))
        }
        throw CoveyError(
            .deadline, "the daemon has not come back within \(Self.limit.text)",
            remedy: "see its log; the change continues when it starts", cause: last)
    }

    /// Errors: ``ErrorCode/deadline``, naming the nodes that have not finished.
    func untilRotated() async throws -> ClusterStatus {
        let (start, limit) = (ContinuousClock.now, Duration.seconds(600))
        var warnings: [String] = []
        while start.duration(to: .now) < limit {
            do {
                let status = try await global.connect { try await $0.cluster.status() }
                if status.state == .member, !status.rotatingCA { return status }
                if status.rotatingCA { warnings = status.warnings }
            } catch let error as CoveyError where error.code == .unavailable {
                warnings = [error.message]
            }
            // The daemons restart during a rotation, which would end a watch.
            try await Task.sleep(for: .milliseconds(500))
        }
        throw CoveyError(
            .deadline, "the CA has not been replaced within \(limit.text): \(warnings.joined(separator: "; "))",
            remedy: "the rotation continues; see covey cluster status")
    }

    /// Whether no further restart of a node is to be expected.
    private func isComplete(_ status: ClusterStatus) -> Bool {
        let nodes = status.nodes
        if nodes.contains(where: { $0.spec.voter != $0.status.voter }) { return false }
        return Voters.next(nodes, present: Set(nodes.filter(\.isReady).map(\.metadata.id))) == nil
    }
}
