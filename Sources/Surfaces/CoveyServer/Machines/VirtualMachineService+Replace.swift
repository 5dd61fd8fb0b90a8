package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore

extension VirtualMachineService {
    package func replace(
        request: Covey_V1_ReplaceVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let requestID = context.requestID(request.requestID)
        let successors = context.repositories.successors
        if let made = try await successors.result(of: requestID, Tenant(named: request.tenant), request.name) {
            return mutation(made.machine, made.operation)
        }
        let old = try await machine(request.tenant, request.name)
        try old.checkReplaceable(at: request.hasExpectedRevision ? request.expectedRevision : nil)
        let replacement = try await MachineReplacement(
            of: old, MachinePatch(request.patch), context, requestID: requestID,
            dryRun: request.dryRun)
        try await replacement.check()
        if !request.discard, old.leavesTrash(because: .replaced) {
            var check = TrashCheck(context)
            check.add(rootDiskOf: old)
            try await check.require(or: "add --discard")
        }
        if request.dryRun { return mutation(replacement.successor, nil) }
        let made = try await replacement.carryOut()
        return mutation(made.machine, made.operation)
    }
}

extension VirtualMachine {
    fileprivate func checkReplaceable(at revision: Int64?) throws(CoveyError) {
        let name = metadata.name
        let resource = ResourceReference("vm", name)
        try checkIsNoReplica()
        guard spec.task == nil, spec.pool == nil, !spec.deleting else {
            throw CoveyError(
                .conflict, "vm \(name) belongs to a task or a pool, or is being deleted", resource: resource)
        }
        guard !spec.isProtected else {
            throw CoveyError(
                .conflict, "vm \(name) is protected against deletion",
                remedy: "remove the protection first: covey vm protect --off \(name)", resource: resource)
        }
        guard let revision, revision != metadata.revision else { return }
        throw CoveyError(
            .conflict, "vm \(name) has changed meanwhile", remedy: "review it, and try again", resource: resource)
    }
}
