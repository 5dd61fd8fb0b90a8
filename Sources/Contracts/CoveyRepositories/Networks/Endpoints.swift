package import CoveyModel

/// What other nodes need to reach and to name a VM.
package struct Endpoint: Hashable, Codable, Sendable {
    /// The VM.
    package var machine: MachineID
    /// Its name.
    package var name: String
    /// Its tenant.
    package var tenant: String
    /// Its node.
    package var node: NodeID
    /// Its interfaces.
    package var networks: [NetworkAttachment]

    /// The endpoint of a VM on a node.
    package init(_ machine: VirtualMachine, on node: NodeID) {
        self.machine = machine.metadata.id
        self.node = node
        name = machine.metadata.name
        tenant = machine.metadata.tenant
        networks = machine.namedNetworks
    }

    static let format = RecordFormat<Endpoint>("endpoint")
}

/// The endpoints of a cluster. Each is published by its VM's node, and removed with the VM's binding.
package struct Endpoints: Sendable {
    let core: RepositoryCore

    /// All endpoints.
    package func list() async throws -> Listing<Endpoint> {
        let (entries, revision) = try await core.store.list(KeySpace.endpoints)
        var listing = Listing<Endpoint>(items: [], setAside: [], revision: revision)
        for entry in entries {
            do { listing.items.append(try Endpoint.format.decode(entry.value)) } catch let error as CoveyError {
                listing.setAside.append(SetAside(key: entry.key, reason: error.description))
            }
        }
        return listing
    }

    /// All endpoints and their changes, by the id of their VM.
    package func watch() -> ChangeStream<Endpoint> {
        let follower = Follower<Endpoint>(
            store: core.store, prefix: KeySpace.endpoints, list: { try await list() },
            identify: { Identifier(KeySpace.last($0)) },
            read: { try Endpoint.format.decode($1[0].value) })
        return ChangeStream { try await follower.next() }
    }

    /// Writes nothing if it is unchanged, or if the VM is no longer bound to the node.
    func publish(_ endpoint: Endpoint) async throws {
        let (key, value) = (KeySpace.endpoint(endpoint.machine), try Endpoint.format.encode(endpoint))
        try await core.settle("publishing the endpoint of vm \(endpoint.name)") { () async throws -> Void? in
            guard try await core.store.get(key)?.value != value else { return () }
            let bound = Compare.exists(KeySpace.binding(endpoint.node, endpoint.machine))
            _ = try await core.store.transact(Transaction(compares: [bound], success: [.put(key, value)]))
            return ()
        }
    }
}
