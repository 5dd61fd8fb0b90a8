internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// This node's part in sending a replica from one node to another.
struct ReplicaTransfers: Sendable {
    let node: NodeContext
    let repositories: Repositories
    let peers: any MachinePeers
    let copies: IncomingCopies

    /// Fetches the replica of one of this node's VMs if `target` has it, so that a migration there leaves it here.
    func fetch(_ id: MachineID, beforeMovingTo target: NodeID) async throws {
        let replicas = repositories.replicas
        let machine = try await repositories.machines.get(id)
        guard machine.replica?.node == target, try await replicas.canMove() else { return }
        let request = try await replicas.request(id, from: target, to: node.id)
        guard
            let error = try await withDeadline(
                .seconds(6 * 3600), "fetching the replica", operation: { try await failure(of: request, id) })
        else { return }
        guard error.code == .notFound else {
            throw CoveyError(
                error.code, "the replica of vm \(machine.metadata.name) cannot leave the target: \(error.message)",
                remedy: "choose another node, or end the VM's replication with covey vm set")
        }
        try await repositories.machines.writer(for: id, on: node.id).updateStatus { status in
            if status.replica?.node == target { status.replica = nil }
        }
    }

    /// Sends a replica that is here. Errors: ``ErrorCode/notFound`` if it is not.
    func send(_ transfer: Transfer, of id: MachineID) async throws {
        try await copies.with(id) { copy in
            try await copies.volumes.assemble(copy, of: try await repositories.machines.get(id))
            let manifest = try await node.pool.run { try copy.settle() == nil ? nil : try copy.complete() }
            guard let manifest else { throw CoveyError(.notFound, "the node has lost the replica") }
            let header = CopyHeader(
                machine: id, id: TransferController.copyPrefix + transfer.token, base: nil,
                imageDigest: manifest.header.imageDigest)
            try await peers.send(header, to: transfer.target) { [pool = node.pool] sink in
                for file in manifest.files {
                    let path = "\(copy.path)/\(file.name)"
                    try await sink(.file(name: file.name, size: try await pool.run { try FileFacts(path).size }))
                    try await SparseFile.read(path, on: pool) { try await sink(.data(offset: $0, $1)) }
                }
            }
        }
        try await repositories.replicas.complete(transfer, of: id)
    }

    /// Stores a replica under the id that the VM's record has for it.
    func receive(_ transfer: Transfer, _ header: CopyHeader, next: () async throws -> CopyPart?) async throws {
        let id = header.machine
        var header = header
        header.id = try await repositories.machines.get(id).replica?.copy ?? header.id
        try await copies.with(id) { copy in
            try await copies.store(header, in: copy, next) {
                guard try await repositories.replicas.transfer(of: id) == transfer,
                    try await repositories.machines.get(id).replica?.node == transfer.source
                else { throw CoveyError(.conflict, "the transfer has ended") }
            }
        }
    }

    /// Waits for a transfer. Returns nil if it has been sent.
    private func failure(of request: Transfer, _ id: MachineID) async throws -> CoveyError? {
        while let current = try await repositories.replicas.transfer(of: id), current.token == request.token {
            guard current.state == .requested else { return current.error }
            guard try await repositories.nodes.present().contains(request.source) else {
                return CoveyError(.unavailable, "that node has fallen silent")
            }
            try await node.clock.sleep(.milliseconds(100))
        }
        return CoveyError(.conflict, "its transfer was cancelled")
    }
}
