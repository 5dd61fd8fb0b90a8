package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore

extension VirtualMachineService {
    package func fork(
        request: Covey_V1_ForkVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let names = try ForkNames(
            count: request.hasCount ? try Int(wire: request.count, "count") : nil,
            wished: request.hasNewName ? request.newName : nil)
        let ttl = request.hasTtl ? Duration.milliseconds(try request.ttl.milliseconds("ttl")) : nil
        if let ttl {
            try MachineLife.check(ttl, "ttl")
            try await context.repositories.nodes.require(.sandboxes)
        }
        let source = try await machine(request.tenant, request.name)
        try await context.checkCopy(MachineClone(of: source).spec, in: try Tenant(named: request.tenant))
        if source.spec.forksVolumes {
            for verb in [Permission.Verb.create, .use] {
                try Caller.acting.require(
                    Permission(.volume, verb), in: Tenant(named: request.tenant), for: "copying the VM's volumes")
            }
        }
        _ = try await context.awake(source)
        // Whether it can be forked is checked where that is asked for; a repeat comes when it may not be so any more.
        let asked = try await context.repositories.machines.fork(
            source.metadata.id, names, drivers: try await context.forkingDrivers(source), ttl: ttl,
            ttlFromStart: request.ttlFromStart,
            requestID: context.requestID(request.requestID))
        var answer = mutation(asked.machine, asked.operation)
        answer.left = MachineClone(of: asked.machine, copiesVolumes: source.spec.forksVolumes).left
        return answer
    }
}

extension ServiceContext {
    /// The drivers of a machine's node whose machines can be forked.
    func forkingDrivers(_ machine: VirtualMachine) async throws -> [DriverName] {
        do {
            let node = try await repositories.nodes.get(machine.boundNode())
            return node.status.drivers.filter(\.forks).map(\.driver)
        } catch let error as CoveyError where error.code == .notFound {
            return []
        }
    }
}
