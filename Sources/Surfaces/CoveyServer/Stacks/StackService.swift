internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Stacks`.
struct StackService: Covey_V1_Stacks.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Stacks",
        [
            RPC("List", .tenant((.vm, .read), (.service, .read), (.volume, .read)), .get("stacks")),
            RPC("Declare", .tenant((.vm, .change), (.vm, .use)), .post("stacks/{name}/declare")),
            RPC("GetApplied", .tenant((.vm, .read)), .get("stacks/{name}/applied")),
            RPC("SetApplied", .tenant((.vm, .change)), .post("stacks/{name}/applied")),
            RPC("Check", .tenant((.vm, .read)), .post("stacks/{name}/check")),
            RPC(
                "Fork", .tenant((.vm, .create), (.vm, .change), (.vm, .use), (.network, .create)),
                .post("stacks/{name}/fork")),
            RPC("Update", .tenant((.vm, .change), (.vm, .use)), .patch("stacks/{name}")),
            RPC("Delete", .tenant((.vm, .delete)), .delete("stacks/{name}")),
        ], models: [ModelForm(Covey_V1_Stack.self, StackSummary.init)])

    let context: ServiceContext
    var stacks: Stacks { context.repositories.stacks }

    func list(request: Covey_V1_ListStacksRequest, context call: ServerContext) async throws
        -> Covey_V1_ListStacksResponse
    {
        let found = try await context.stacks(in: Tenant(named: request.tenant))
        let page = try Page(found, size: request.pageSize, token: request.pageToken) { $0.name }
        return .with {
            $0.items = page.items.map { Covey_V1_Stack($0) }
            $0.nextPageToken = page.next
        }
    }

    func declare(request: Covey_V1_DeclareStackRequest, context call: ServerContext) async throws
        -> Covey_V1_DeclareStackResponse
    {
        let repositories = context.repositories
        let tenant = try Tenant(named: request.tenant)
        var declaration = request.declaration
        try Names.checkLabel(request.name, kind: "stack")
        try declaration.check()
        try await repositories.nodes.require(.stackBackups)
        let record = try await stacks.record(tenant, request.name)
        declaration.applied = record?.spec.declaration.applied
        if record?.spec.declaration == declaration { return .init() }
        try record?.requireSettled()
        // A declared resource is copied by the stack's schedule.
        let workloads =
            try await repositories.machines.list(tenant).items
            + repositories.services.list(tenant).items.map(\.template)
        let declared = workloads.filter { declaration.workloads[$0.metadata.name] != nil }
        guard !declared.isEmpty else { throw CoveyError.notFound("stack", request.name) }
        for machine in declared { try context.checkUse(of: machine.spec, "vm \(machine.metadata.name)", in: tenant) }
        for volume in try await repositories.volumes.list(tenant).items
        where declaration.volumes.contains(volume.metadata.name) {
            try await context.checkUse(of: volume, writes: false, in: tenant)
        }
        try await stacks.change(tenant, request.name) { record in
            record.spec.declaration.workloads = declaration.workloads
            record.spec.declaration.volumes = declaration.volumes
        }
        return .init()
    }
}

extension ServiceContext {
    /// A tenant's stacks that have a member, a schedule, a TTL or something unfinished.
    func stacks(in tenant: Tenant) async throws -> [StackSummary] {
        try await repositories.stacks.survey(tenant)
            .filter { !$0.members.isEmpty || $0.record?.isNeeded == true }
            .map { StackSummary($0.members, $0.record, tenant: "\(tenant)", at: repositories.now()) }
    }

    /// The record of the stack that labels name; nil if there is none.
    func stackRecord(of labels: [String: String], in tenant: Tenant) async throws -> StackRecord? {
        guard let name = labels.stackName, (try? Names.check(name, kind: "stack")) != nil else { return nil }
        return try await repositories.stacks.record(tenant, name)
    }

    /// A request with the labels that it gets in its stack.
    func joiningItsStack(_ request: MachineRequest, in tenant: Tenant) async throws -> MachineRequest {
        guard request.labels[DiscoveryLabel.container] != nil else { return request }
        var joined: MachineRequest = request
        joined.labels =
            try await stackRecord(of: request.labels, in: tenant)?.labels(for: request.labels) ?? request.labels
        return joined
    }

    /// The records of the stacks that a VM or a service is in before and after a change of its labels.
    ///
    /// - Throws: As ``StackRecord/checkJoin()``.
    func stackRecords(from old: [String: String], to new: [String: String], in tenant: Tenant) async throws
        -> [StackRecord]
    {
        let current = try await stackRecord(of: old, in: tenant)
        let joined = new.stackName == old.stackName ? nil : try await stackRecord(of: new, in: tenant)
        try joined?.checkJoin()
        return [current, joined].compactMap(\.self)
    }

    /// A stack by its name in a request, for a call that copies its disks.
    func stack(_ name: String, in tenant: Tenant, mayBeEmpty: Bool = false) async throws -> StackMembers {
        guard !name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a stack") }
        try await repositories.nodes.require(.stackBackups)
        let members = try await repositories.stacks.members(tenant, name)
        guard !members.isEmpty || mayBeEmpty else {
            throw CoveyError.notFound("stack", name, remedy: "list them with covey stack ls")
        }
        for machine in members.machines + members.services.map(\.template) {
            try checkUse(of: machine.spec, "vm \(machine.metadata.name)", in: tenant)
        }
        for volume in members.volumes { try await checkUse(of: volume, writes: false, in: tenant) }
        return members
    }

    /// The stacks of all tenants that have a record.
    func recordedStacks() async throws -> [(members: StackMembers, record: StackRecord)] {
        var found: [(members: StackMembers, record: StackRecord)] = []
        for tenant in Set(try await repositories.stacks.list().items.map(\.metadata.tenant)).sorted() {
            for case (let members, let record?) in try await repositories.stacks.survey(Tenant(tenant)) {
                found.append((members, record))
            }
        }
        return found
    }

    /// A warning for each stack whose data needs attention, if the caller may read it.
    func unprotectedStacks() async throws -> [String] {
        try await recordedStacks().compactMap { members, record in
            let tenant = try Tenant(record.metadata.tenant)
            guard Caller.acting.may(Permission(.vm, .read), in: tenant),
                record.hasBackups || !record.troubles(among: members, at: repositories.now()).isEmpty
            else { return nil }
            let name = tenant == .standard ? members.name : "\(tenant)/\(members.name)"
            return StackSummary(members, record, tenant: "\(tenant)", at: repositories.now()).warning.map {
                "stack \(name): \($0)"
            }
        }
    }
}

extension StackRecord {
    /// Whether it has a schedule, or has had a backup.
    var hasBackups: Bool { spec.backups != nil || status.operation != nil }
}
