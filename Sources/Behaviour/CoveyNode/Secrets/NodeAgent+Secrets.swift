package import CoveyModel

extension NodeAgent {
    /// Waits until a change of a VM's secrets is in effect. With nil, until the proxy has the current values.
    package func applySecrets(to machine: VirtualMachine?) async throws {
        guard let machine else {
            try await secrets?.refresh()
            return try await networks.reconcile()
        }
        try await waitForNetworking(of: "\(machine.metadata.id)", generation: machine.metadata.generation)
        if let session = worker(machine.metadata.id)?.vm.run?.sessionForSecrets {
            try await secrets?.send(to: session, of: machine)
        }
    }

    /// A VM's log of connections, the oldest first.
    package func connections(of id: MachineID) async throws -> [ConnectionRecord] {
        try await networks.connections.records(of: id)
    }
}
