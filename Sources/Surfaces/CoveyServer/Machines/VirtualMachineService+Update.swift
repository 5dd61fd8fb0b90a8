package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore
internal import SwiftProtobuf

extension VirtualMachineService {
    package func rename(
        request: Covey_V1_RenameVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        guard !request.name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a VM") }
        if let known = try await ifFound({ try await self.machine(request.tenant, request.name) }) {
            try await context.preferNode(of: known)
        }
        // By the name as it was written: a repeat comes when that is nobody's, or another's.
        let machine = try await context.repositories.machines.rename(
            try Tenant(named: request.tenant), request.name, to: request.newName,
            requestID: context.requestID(request.requestID))
        try await context.waitForNetworking(machine.metadata)
        return .with { $0.virtualMachine = .init(machine) }
    }

    package func listPorts(
        request: Covey_V1_ListPortsRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListPortsResponse {
        let machine = try await machine(request.tenant, request.name)
        let node = try machine.boundNode()
        let ports = try await context.bounded("listing the ports of vm \(machine.metadata.name)") { gateway in
            try await gateway.listeningPorts(on: node, of: machine)
        }
        var response = Covey_V1_ListPortsResponse()
        response.items = ports.sorted().map { Covey_V1_ListeningPort($0) }
        return response
    }

    package func listConnections(request: Covey_V1_ListConnectionsRequest, context call: ServerContext) async throws
        -> Covey_V1_ListConnectionsResponse
    {
        let machine = try await machine(request.tenant, request.name)
        let records = try await context.bounded("reading the connection log of vm \(machine.metadata.name)") {
            try await $0.connections(on: machine.boundNode(), of: machine)
        }
        return .with { $0.items = records.map { Covey_V1_ConnectionRecord($0) } }
    }

    package func getFigures(
        request: Covey_V1_GetFiguresRequest, context call: ServerContext
    ) async throws -> Covey_V1_GetFiguresResponse {
        let tenant = try Tenant(named: request.tenant)
        var machines: [VirtualMachine] = []
        if request.names.isEmpty {
            machines = try await context.repositories.machines.list(tenant).items.filter { $0.status.phase == .running }
        } else {
            for name in request.names { machines.append(try await machine(request.tenant, name)) }
        }
        // One that does not answer does not keep the others from it.
        let uses = try await withThrowingTaskGroup(of: (Int, MachineUse).self) { group in
            for (index, machine) in machines.enumerated() {
                group.addTask {
                    let use = try await use(machine)
                    return (index, use)
                }
            }
            return try await group.reduce(into: []) { $0.append($1) }
        }
        var response = Covey_V1_GetFiguresResponse()
        response.items = uses.sorted { $0.0 < $1.0 }.map { Covey_V1_MachineUse($0.1) }
        return response
    }

    private func use(_ machine: VirtualMachine) async throws -> MachineUse {
        var use = MachineUse(id: machine.metadata.id, name: machine.metadata.name)
        do {
            do {
                use.figures = try await context.bounded("reading the stats of vm \(machine.metadata.name)") { gateway in
                    try await gateway.figures(on: machine.boundNode(), of: machine)
                }
            } catch let other as OnOtherNode {
                let request = Covey_V1_GetFiguresRequest.with {
                    ($0.tenant, $0.names) = (machine.metadata.tenant, ["\(machine.metadata.id)"])
                }
                let answer = try await context.call(other) {
                    try await Covey_V1_VirtualMachines.Client(wrapping: $0).getFigures(
                        request, options: PeerPool.options)
                }
                if let item = answer.items.first { use = try MachineUse(item) }
            }
        } catch let error as CoveyError where error.code != .cancelled {
            use.error = error
        }
        return use
    }
}
