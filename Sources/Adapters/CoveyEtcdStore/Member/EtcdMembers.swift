internal import CoveyModel

/// Changes the members of an etcd from outside.
package struct EtcdMembers: Sendable {
    private let endpoints: [EtcdEndpoint]
    private let tls: EtcdTLS

    /// - Parameter endpoints: The members that stay.
    package init(_ endpoints: [EtcdEndpoint], tls: EtcdTLS) {
        self.endpoints = endpoints
        self.tls = tls
    }

    /// Removes the member with a client endpoint; idempotent.
    ///
    /// - Throws: ``ErrorCode/conflict`` if the others would have no quorum; nothing is changed then.
    package func remove(at endpoint: EtcdEndpoint) async throws {
        let deadline = ContinuousClock.now + .seconds(15)
        while true {
            do { return try await attempt(endpoint) } catch let error as CoveyError
                where error.code == .unavailable && ContinuousClock.now < deadline
            {
                // etcd refuses a change for five seconds after a member has connected.
                try await Task.sleep(for: .milliseconds(500))
            }
        }
    }

    private func attempt(_ endpoint: EtcdEndpoint) async throws {
        var serving: [UInt64: EtcdAdministration] = [:]
        let all = endpoints.map { EtcdAdministration($0, tls: tls, patience: .seconds(3)) }
        defer { for member in all { member.close() } }
        for member in all {
            do {
                let status = try await member.status()
                if status.hasLeader { serving[status.id] = member }
            } catch is CoveyError {}
        }
        guard let voter = serving.values.first else {
            throw CoveyError(.unavailable, "no other etcd member has a leader")
        }
        try await voter.settle()
        let members = try await voter.members()
        let peer = "https://\(EtcdEndpoint(host: endpoint.host, port: endpoint.port + 1))"
        guard let target = members.first(where: { $0.peers.contains(peer) }) else { return }
        guard target.isLearner || MemberJoin.canLose(target.id, of: members, serving: Set(serving.keys)) else {
            throw CoveyError(
                .conflict, "the other voters would have no quorum",
                remedy: "start the silent voters or remove them first: covey cluster status")
        }
        try await voter.remove(target.id)
        try await voter.confirm()
    }
}
