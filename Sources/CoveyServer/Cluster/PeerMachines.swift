internal import CoveyAPI
package import CoveyModel
package import CoveyStorage
package import CoveyStore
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

    package func choose(for machine: VirtualMachine, preferring preferred: NodeID?) async throws -> NodeID {
        do { return try await repositories.target(for: machine, among: preferred, from: pool.local) } catch let error
            as CoveyError where error.code == .exhausted && preferred != nil
        { return try await repositories.target(for: machine, among: nil, from: pool.local) }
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
}

extension Covey_Peer_CopyPart {
    fileprivate init(_ model: CopyHeader) {
        self.init()
        header = .with {
            ($0.machine, $0.id, $0.imageDigest) = ("\(model.machine)", model.id, model.imageDigest)
            if let base = model.base { $0.base = base }
        }
    }

    fileprivate init(_ model: CopyPart) {
        self.init()
        switch model {
        case .file(let name, let size): file = .with { ($0.name, $0.size) = (name, size) }
        case .data(let offset, let bytes): data = .with { ($0.offset, $0.data) = (offset, Data(bytes)) }
        case .zeros(let offset, let count): zeros = .with { ($0.offset, $0.count) = (offset, count) }
        case .end: end = true
        }
    }
}

extension CopyHeader {
    init(_ message: Covey_Peer_CopyPart?) throws(CoveyError) {
        guard case .header(let header)? = message?.part else {
            throw CoveyError(.invalid, "a copy begins with a header")
        }
        self.init(
            machine: try MachineID(wire: header.machine, "machine"), id: header.id,
            base: header.hasBase ? header.base : nil, imageDigest: header.imageDigest)
    }
}

extension CopyPart {
    init(_ message: Covey_Peer_CopyPart) throws(CoveyError) {
        switch message.part {
        case .file(let file): self = .file(name: file.name, size: file.size)
        case .data(let chunk): self = .data(offset: chunk.offset, [UInt8](chunk.data))
        case .zeros(let zeros): self = .zeros(offset: zeros.offset, count: zeros.count)
        case .end: self = .end
        case .header, nil: throw CoveyError(.invalid, "a copy has an unknown part")
        }
    }
}
