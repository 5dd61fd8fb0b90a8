package import CoveyModel
internal import CoveyNode

extension LocalGateway {
    package func history(on node: NodeID, of machine: VirtualMachine?) async throws -> [UsageSample] {
        try await check(node, machine)
        return try await usageHistory.history(of: machine?.metadata.id)
    }

    package func samples(on node: NodeID) async throws -> [MachineID: UsageSample] {
        try await check(node)
        return try await usageHistory.machineSamples()
    }
}
