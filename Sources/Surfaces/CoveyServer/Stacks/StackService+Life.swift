internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import GRPCCore
internal import SwiftProtobuf

extension StackService {
    func fork(request: Covey_V1_ForkStackRequest, context call: ServerContext) async throws
        -> Covey_V1_ForkStackResponse
    {
        let tenant = try Tenant(named: request.tenant)
        let options = try StackForkOptions(request)
        try options.check()
        try await context.repositories.nodes.require(.stackForks)
        let requestID = context.requestID(request.requestID)
        if let made = try await stacks.record(tenant, options.name), made.spec.fork?.requestID == requestID {
            try made.requireSettled()
            return Covey_V1_ForkStackResponse(try await StackForking.report(of: made, context))
        }
        let members = try await context.stack(request.name, in: tenant)
        // The node with most of the members knows most about them.
        let machines = members.machines + members.replicas
        let byNode = Dictionary(grouping: machines, by: \.status.node).values
        if let machine = byNode.max(by: { $0.count < $1.count })?.first { try await context.preferNode(of: machine) }
        let plan = try await StackForkPlan(members, options, in: tenant, context)
        if options.dryRun { return Covey_V1_ForkStackResponse(plan.report) }
        return Covey_V1_ForkStackResponse(try await StackForking(plan: plan, requestID: requestID, call: call).run())
    }

    func update(request: Covey_V1_UpdateStackRequest, context call: ServerContext) async throws -> Covey_V1_Stack {
        let tenant = try Tenant(named: request.tenant)
        var change = MachineLifeChange()
        if request.hasIdle { change.idle = try IdleChange(request.idle, "idle") }
        try change.check()
        guard request.hasIdle || request.hasTtl else {
            throw CoveyError(.invalid, "the request changes nothing", remedy: "specify --idle or --ttl")
        }
        try await context.repositories.nodes.require(.stackForks)
        let members = try await context.stack(request.name, in: tenant)
        if request.hasIdle { try check(change, for: members) }
        if request.hasTtl { try await setTTL(try request.ttl.milliseconds("ttl"), of: members.name, in: tenant) }
        for machine in members.machines where request.hasIdle {
            _ = try await ifFound { [change] in
                try await context.repositories.machines.updateSpec(machine.metadata.id) { try change.apply(to: &$0) }
            }
        }
        let summary = StackSummary(
            try await stacks.members(tenant, members.name), try await stacks.record(tenant, members.name),
            tenant: "\(tenant)", at: context.repositories.now())
        return Covey_V1_Stack(summary)
    }

    private func check(_ change: MachineLifeChange, for members: StackMembers) throws {
        if change.idle != .never, let service = members.services.first?.metadata.name {
            throw CoveyError(
                .unsupported, "stack \(members.name) cannot sleep: service \(service) keeps its replicas running",
                remedy: "set --idle on its other VMs, or on a copy: covey stack fork \(members.name) --idle")
        }
        for var machine in members.machines {
            try change.apply(to: &machine.spec)
            do { try machine.checkIdle() } catch { throw error.with(context: "vm \(machine.metadata.name)") }
        }
    }

    private func setTTL(_ milliseconds: Int64, of name: String, in tenant: Tenant) async throws {
        try Caller.acting.checkExpiry(ofStackIn: tenant)
        if milliseconds != 0 { try MachineLife.check(.milliseconds(milliseconds), "--ttl") }
        let end = milliseconds == 0 ? nil : context.repositories.now().advanced(by: .milliseconds(milliseconds))
        try await stacks.change(tenant, name) { record in
            try record.requireSettled()
            guard record.spec.fork != nil else {
                throw CoveyError(
                    .invalid, "stack \(name) is not a copy, and only a copy can have a TTL",
                    remedy: "set one on its VMs: covey vm set NAME --ttl")
            }
            record.spec.fork?.expiresAt = end
        }
    }
}

extension Caller {
    func checkExpiry(ofStackIn tenant: Tenant) throws(CoveyError) {
        try checkExpiryChange(in: tenant)
        try require(Permission(.volume, .delete), in: tenant, for: "changing the expiry")
    }
}

extension StackRecord {
    /// Whether it has a meaning without members.
    var isNeeded: Bool {
        spec.backups != nil || spec.restore != nil || spec.fork?.expiresAt != nil || unfinished != nil
    }
}
