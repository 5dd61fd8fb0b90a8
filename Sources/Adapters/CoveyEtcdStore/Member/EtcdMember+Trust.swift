package import CoveyModel
internal import CoveyStore
internal import CoveySupervisor
internal import CoveySystem

/// Which certificates a member accepts.
extension EtcdMember {
    /// The member's own certificate and its daemon's.
    package func ownCertificates() async throws -> [IssuedCertificate] {
        try await pool.run { [self] in try certificates(nil).own() }
    }

    /// Refuses new connections with these certificates at once. The next upkeep closes those that are open.
    package func revoke(_ revoked: [IssuedCertificate]) async throws {
        try await pool.run { [self] in try certificates(nil).revoke(revoked) }
    }

    /// Whether it was started with the current CAs and CRL.
    package func hasCurrentTrust() async throws -> Bool {
        try await stored().trusted == pool.run { [self] in try certificates(nil).trusted() }
    }

    /// Restarts the member if its CAs or its CRL have changed. Members take turns.
    func renewTrust(_ store: any Store, _ mayRestart: () async throws -> Bool) async throws {
        let record = try await stored()
        let now = try await pool.run { [self] in try certificates(nil).trusted() }
        guard let started = record.trusted, started != now, try await mayRestart() else { return }
        let election = Election(
            store: store, name: "etcd-authorities", candidate: record.name, seconds: 30)
        try await election.lead { [self] _ in
            // Whoever looks after its life starts it again.
            try await supervisor.signal(Self.process, 15)
            let own = EtcdAdministration(record.near, tls: folder.tls, patience: .seconds(3))
            defer { own.close() }
            try await eventually("restarting the etcd member") {
                guard try await self.stored().trusted == now else {
                    throw CoveyError(.unavailable, "the etcd member has not restarted yet")
                }
                try await own.settle()
            }
        }
    }
}
