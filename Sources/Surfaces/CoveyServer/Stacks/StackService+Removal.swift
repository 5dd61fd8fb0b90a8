internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import GRPCCore
internal import SwiftProtobuf

extension StackService {
    func delete(request: Covey_V1_DeleteStackRequest, context call: ServerContext) async throws
        -> Covey_V1_DeleteStackResponse
    {
        let tenant = try Tenant(named: request.tenant)
        let name = request.name
        try Names.check(name, kind: "stack")
        guard request.volumes || !request.purge else {
            throw CoveyError(.invalid, "only volumes can be purged", remedy: "add --volumes")
        }
        try await context.repositories.nodes.require(.stackForks)
        var belongings = try await stacks.belongings(of: name, in: tenant)
        let members = try await stacks.members(tenant, name)
        let record = try await stacks.record(tenant, name)
        guard record?.isNeeded == true || !belongings.isEmpty || !members.isEmpty else {
            throw CoveyError.notFound("stack", name, remedy: "list them with covey stack ls")
        }
        if !request.volumes { belongings.volumes = [] }
        let removed = Set(belongings.volumes.map(\.metadata.id))
        let needs: [(Permission, Bool)] = [
            (Permission(.service, .delete), !belongings.services.isEmpty),
            (Permission(.network, .delete), !belongings.networks.isEmpty),
            (Permission(.volume, .delete), !removed.isEmpty || request.purge && record?.spec.removal != nil),
        ]
        for (permission, isNeeded) in needs where isNeeded {
            try Caller.acting.require(permission, in: tenant, for: "removing stack \(name)")
        }
        if !request.purge {
            var check = TrashCheck(context)
            for volume in belongings.volumes where volume.leavesTrash(because: .requested) { check.add(volume) }
            try await check.require(or: "add --purge")
        }
        // A caller that leaves must not leave suspended members running.
        try await Caller.evenIfLeft { [self, belongings] in
            try await context.resume(belongings, toEnd: .requested, purging: request.purge ? removed : [])
            try await stacks.requestRemoval(
                of: name, in: tenant, with: belongings, because: .requested, disposal: Disposal(purge: request.purge))
        }
        try await context.waitForRemoval(ofStack: name, in: tenant)
        var notes = Self.strangers(among: members, belongings, withVolumes: request.volumes)
        notes += try await outcomes(of: belongings.volumes, removedWith: name, in: tenant)
        return .with { $0.notes = notes }
    }

    /// A note for each member that stays because the stack has not created it.
    private static func strangers(among members: StackMembers, _ belongings: StackBelongings, withVolumes: Bool)
        -> [String]
    {
        func others<Subject>(
            _ kind: String, _ all: [CoveyModel.Metadata<Subject>], _ own: [CoveyModel.Metadata<Subject>]
        ) -> [String] {
            let ids = Set(own.map(\.id))
            return all.filter { !ids.contains($0.id) }.map {
                "\(kind) \($0.name) stays, since the stack has not created it"
            }
        }
        return others("vm", members.machines.map(\.metadata), belongings.machines.map(\.metadata))
            + others("service", members.services.map(\.metadata), belongings.services.map(\.metadata))
            + others("volume", withVolumes ? members.volumes.map(\.metadata) : [], belongings.volumes.map(\.metadata))
    }

    /// What has become of each volume.
    private func outcomes(of volumes: [Volume], removedWith stack: String, in tenant: Tenant) async throws -> [String] {
        guard !volumes.isEmpty else { return [] }
        let repositories = context.repositories
        let removals = try await repositories.operations.list(tenant).items.filter { $0.spec.kind == .deleteVolume }
        var notes: [String] = []
        for id in volumes.map(\.metadata.id) {
            if let volume = try await ifFound({ try await repositories.volumes.get(id) }) {
                do { try await repositories.volumes.checkUnneeded(volume, because: .requested, by: stack) } catch let
                    error
                    as CoveyError where error.code == .conflict
                { notes.append("\(error.message), so it stays") }
            } else if var last = removals.filter({ $0.spec.targetID == "\(id)" }).max(by: {
                $0.spec.generation < $1.spec.generation
            }) {
                // A volume's record is gone a moment before its operation ends.
                if !last.status.state.isFinal {
                    try await context.finish(last, within: .seconds(60))
                    last = try await repositories.operations.get(last.metadata.id)
                }
                if let note = last.status.note { notes.append(note) }
            }
        }
        return notes
    }
}

extension ServiceContext {
    /// Has the suspended members run again whose disks stay, unless a protection will refuse the removal.
    func resume(_ belongings: StackBelongings, toEnd reason: DeletionReason, purging purged: Set<VolumeID>) async throws
    {
        let isProtected: Bool =
            belongings.machines.contains(where: \.spec.isProtected)
            || belongings.volumes.contains(where: \.spec.protected)
        guard !isProtected else { return }
        try await withThrowingDiscardingTaskGroup { group in
            for machine in belongings.machines where !purged.isSuperset(of: machine.spec.volumeIDs) {
                group.addTask { _ = try await ifFound { try await self.resume(machine, toEnd: reason) } }
            }
        }
    }

    /// Errors: ``ErrorCode/deadline`` and ``ErrorCode/exhausted``, after which the removal continues.
    func waitForRemoval(ofStack name: String, in tenant: Tenant, within limit: Duration = .seconds(600)) async throws {
        let stacks = repositories.stacks
        let clock = StoreClock()
        let end = clock.elapsed() + limit
        while clock.elapsed() < end {
            let listing = try await stacks.list(tenant)
            guard let removal = listing.items.first(where: { $0.metadata.name == name })?.spec.removal else { return }
            if let obstacle = removal.obstacle {
                throw CoveyError(
                    .exhausted, "the removal of stack \(name) waits, since \(obstacle)",
                    remedy: "make room (see covey trash ls), or to delete the data for good, add --purge",
                    retryable: false)
            }
            try await stacks.waitForChange(after: listing.revision, until: end, clock: clock)
        }
        throw CoveyError(
            .deadline, "stack \(name) is still being removed after \(limit.text)",
            remedy: "that continues by itself; check its nodes with covey cluster status")
    }
}
