package import CoveyModel
internal import CoveySystem
internal import Glibc

/// Changes a node's address while its daemon is stopped.
///
/// Only the membership is written. The next start derives the rest from it: the etcd member's certificate and peer URL,
/// the node's record and its tunnels.
package enum NodeRelocation {
    /// Stores the address, and returns the previous one.
    ///
    /// - Parameter voters: Replace the voters that the node has last seen; empty keeps them.
    /// - Throws: ``ErrorCode/conflict`` outside a cluster or while the daemon runs; ``ErrorCode/invalid`` for an address
    ///   that the host does not have.
    package static func set(_ address: NodeAddress, voters: [NodeAddress], state: String) async throws -> NodeAddress {
        let (files, pool) = (ClusterFiles(state: state), BlockingPool())
        let standalone = CoveyError(
            .conflict, "this host is not in a cluster", remedy: "a standalone host needs no address; check --root")
        guard try await pool.run({ try files.load() }) != nil else { throw standalone }
        let lock = try await RootLock(state)
        defer { lock.release() }
        return try await pool.run {
            guard var membership = try files.load() else { throw standalone }
            guard isLocal(address) else {
                throw CoveyError(.invalid, "\(address.ip) is not an address of this host", remedy: "see ip address")
            }
            let previous = membership.address
            membership.address = address
            if !voters.isEmpty {
                membership.voters = voters.map(\.description)
                membership.endpoints = voters.map { NodeAddress(ip: $0.ip, port: $0.etcdPort).description }
            }
            try files.save(membership)
            return previous
        }
    }

    /// Errors: ``ErrorCode/unavailable`` if the host does not have the node's address.
    static func check(_ address: NodeAddress) throws(CoveyError) {
        guard !isLocal(address) else { return }
        throw CoveyError(
            .unavailable, "cannot listen at \(address): this host does not have that address",
            remedy: "restore the address, or give the node another: covey cluster set-address ADDRESS")
    }

    private static func isLocal(_ address: NodeAddress) -> Bool {
        do throws(SystemError) { _ = try listenTCP(SocketEndpoint(address.ip, port: 0)) } catch {
            return !error.isErrno(EADDRNOTAVAIL)
        }
        return true
    }
}
