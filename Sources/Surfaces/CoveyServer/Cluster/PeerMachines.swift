internal import CoveyAPI
package import CoveyModel
package import CoveyRepositories
package import CoveyStorage
internal import CoveySystem
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Synchronization

/// Sends VMs to the other nodes.
package struct PeerMachines: MachinePeers {
    private final class Failure: Sendable { let error = Mutex<(any Error)?>(nil) }

    private let pool: PeerPool
    private let repositories: Repositories

    /// Uses the connections of a pool.
    package init(_ pool: PeerPool, repositories: Repositories) {
        self.pool = pool
        self.repositories = repositories
    }

    package func target(for machine: VirtualMachine) async throws -> NodeID {
        try await MoveTargets(repositories, from: pool.local).migration(of: machine, to: nil)
    }

    package func standby(for machine: VirtualMachine) async throws -> (node: NodeID, shortage: CoveyError?) {
        try await MoveTargets(repositories, from: pool.local).standby(for: machine)
    }

    package func prepare(_ node: NodeID, for machine: MachineID, restoring run: [UInt8]?) async throws -> Bool {
        let request = Covey_Peer_PrepareMachineRequest.with {
            $0.machine = "\(machine)"
            if let run { $0.run = Data(run) }
        }
        return try await pool.call(node) {
            try await Covey_Peer_Peers.Client(wrapping: $0).prepareMachine(request, options: PeerPool.options).ready
        }
    }

    package func send(
        _ header: CopyHeader, to node: NodeID, _ produce: @escaping @Sendable (CopySink) async throws -> Void
    ) async throws {
        // An error that is thrown into the stream would look like a broken connection.
        let failure = Failure()
        do {
            try await withStallLimit(PeerPool.stallLimit, "the copy of the VM") { progressed in
                try await pool.call(node) { client in
                    _ = try await Covey_Peer_Peers.Client(wrapping: client).putCopy(options: PeerPool.streamOptions) {
                        writer in
                        try await writer.write(Covey_Peer_CopyPart(header))
                        do {
                            try await produce { part in
                                try await writer.write(Covey_Peer_CopyPart(part))
                                progressed()
                            }
                        } catch let error where error is CoveyError || error is SystemError {
                            return failure.error.withLock { $0 = error }
                        }
                        try await writer.write(Covey_Peer_CopyPart(CopyPart.end))
                    }
                }
            }
        } catch { throw failure.error.withLock { $0 } ?? error }
    }

    package func digests(of header: CopyHeader, on node: NodeID, to sink: @escaping DigestSink) async throws {
        try await withStallLimit(PeerPool.stallLimit, "the digests of the replica") { progressed in
            try await pool.call(node) { client in
                try await Covey_Peer_Peers.Client(wrapping: client).digestCopy(
                    Covey_Peer_CopyPart(header), options: PeerPool.streamOptions
                ) { response in
                    for try await message in response.messages {
                        try await sink(
                            message.blocks.map { BlockDigest(file: $0.file, offset: $0.offset, value: Array($0.value)) }
                        )
                        progressed()
                    }
                }
            }
        }
    }

    package func migrate<T: Sendable>(
        _ header: CopyHeader, to node: NodeID, _ body: @escaping @Sendable (LiveLink) async throws -> T
    ) async throws -> T {
        let (writers, handOver) = AsyncStream.makeStream(of: RPCWriter<Covey_Peer_LivePart>.self)
        let (ended, end) = AsyncStream.makeStream(of: Never.self)
        return try await pool.call(node) { client in
            try await Covey_Peer_Peers.Client(wrapping: client).migrateLive(options: PeerPool.streamOptions) { writer in
                defer { handOver.finish() }
                try await writer.write(.with { $0.copy = Covey_Peer_CopyPart(header) })
                handOver.yield(writer)
                for await _ in ended {}
            } onResponse: { response in
                defer { end.finish() }
                let reader = RequestReader(response.messages)
                guard let writer = await writers.first(where: { _ in true }) else {
                    _ = try await reader.next()
                    throw CoveyError(.unavailable, "the migration's connection was closed")
                }
                // When a write fails, the response stream has the reason.
                return try await body(
                    LiveLink(
                        send: { try? await writer.write(Covey_Peer_LivePart($0)) },
                        next: { try await reader.next().map { try LivePart($0) } }))
            }
        }
    }
}
