internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import Crypto
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf

extension StackService {
    func getApplied(request: Covey_V1_GetAppliedStackRequest, context call: ServerContext) async throws
        -> Covey_V1_AppliedStack
    {
        let tenant = try Tenant(named: request.tenant)
        let defaults = context.live.defaults
        var answer = Covey_V1_AppliedStack()
        answer.resources = .init(try await applied(request.name, in: tenant))
        answer.files = try await files(of: Set(request.workloads), in: tenant)
        answer.defaults = [
            "cpus": "\(defaults.cpus)", "memory": "\(defaults.memory)", "accel": defaults.accel.rawValue,
            "driver": defaults.driver.rawValue,
        ]
        answer.isCluster = try await context.repositories.nodes.isCluster()
        return answer
    }

    func setApplied(request: Covey_V1_SetAppliedStackRequest, context call: ServerContext) async throws
        -> Covey_V1_SetAppliedStackResponse
    {
        let tenant = try Tenant(named: request.tenant)
        let new = AppliedValues(request.resources)
        try new.check()
        for (name, keys) in new.resources {
            try HiddenValue.refuse(among: ["the variables of \(name)": keys[MachineField.env.key.name]?.first ?? ""])
        }
        let old = try await applied(request.name, in: tenant)
        // The next apply resets what is stored here, with the rights of whoever runs it.
        for (name, keys) in new.resources where keys != old.resources[name] {
            let kind = AppliedValues.kind(of: name)
            if kind == "stack" {
                for permission in [Permission(.backup, .create), Permission(.backup, .delete)] {
                    try Caller.acting.require(permission, in: tenant, for: "declaring the schedule of \(request.name)")
                }
            }
            guard
                let resource = [("networks", Permission.Kind.network), ("services", .service)].first(where: {
                    $0.0 == kind
                })
            else { continue }
            guard !Caller.acting.may(Permission(resource.1, .create), in: tenant) else { continue }
            try Caller.acting.require(Permission(resource.1, .change), in: tenant, for: name)
        }
        try await stacks.change(tenant, request.name) { $0.spec.declaration.applied = new }
        return .init()
    }

    func check(request: Covey_V1_CheckStackRequest, context call: ServerContext) async throws
        -> Covey_V1_CheckStackResponse
    {
        var preflight = StackPreflight(context, tenant: try Tenant(named: request.tenant))
        try Caller.acting.require(Permission(.vm, .change), in: preflight.tenant, for: "applying a stack")
        try await preflight.check(request)
        return .with { $0.lacksKernel = preflight.lacksKernel }
    }

    /// Errors: ``ErrorCode/conflict`` while the stack is being forked or removed.
    private func applied(_ name: String, in tenant: Tenant) async throws -> AppliedValues {
        try Names.checkLabel(name, kind: "stack")
        try await context.repositories.nodes.require(.stackBackups)
        let record = try await stacks.record(tenant, name)
        try record?.requireSettled()
        return record?.spec.declaration.applied ?? AppliedValues()
    }

    /// A digest gives away a short password, so it is only for those who could read the file in the guest.
    private func files(of names: Set<String>, in tenant: Tenant) async throws -> [Covey_V1_AppliedFile] {
        guard !names.isEmpty else { return [] }
        let repositories = context.repositories
        let workloads =
            try await repositories.machines.list(tenant).items.map { ("machines", $0) }
            + repositories.services.list(tenant).items.map { ("services", $0.template) }
        var files: [Covey_V1_AppliedFile] = []
        for (kind, machine) in workloads where names.contains(machine.metadata.name) && !machine.spec.files.isEmpty {
            let name = machine.metadata.name
            try Caller.acting.require(Permission(.vm, .use), in: tenant, for: "comparing the files of \(name)")
            try context.checkUse(of: machine.spec, "vm \(name)", in: tenant)
            for file in machine.spec.files {
                guard let content = file.content else { continue }
                files.append(
                    .with {
                        $0.resource = "\(kind)/\(name)"
                        $0.path = file.path
                        $0.mode = file.mode
                        $0.sha256 = Data(SHA256.hash(data: content))
                    })
            }
        }
        return files
    }
}
