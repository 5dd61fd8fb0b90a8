internal import CoveyModel
internal import CoveyRepositories

/// Makes room for a restore under a stack's own names: it moves the stack's VMs and volumes to the trash.
struct StackReplacement: Sendable {
    /// The stack's record before its removal; nil if it had none.
    private let spec: StackSpec?
    /// Without its networks, which stay.
    private var belongings: StackBelongings
    private let replicas: [VirtualMachine]
    private let name: String
    private let tenant: Tenant
    private let context: ServiceContext

    /// Changes nothing yet.
    init(of names: StackNames, by archive: StackArchive) async throws {
        context = archive.source.context
        tenant = archive.source.tenant
        name = names.stack
        let stacks: Stacks = context.repositories.stacks
        let record: StackRecord? = try await stacks.record(tenant, name)
        let members: StackMembers = try await stacks.members(tenant, name)
        spec = record?.spec
        replicas = members.replicas
        belongings = try await stacks.belongings(of: name, in: tenant)
        belongings.networks = []
        let restored: [String] = archive.manifest.volumes.map { names.volume($0.resource.metadata.name) }
        let known: [VolumeID] = belongings.volumes.map(\.metadata.id)
        let users: [MachineID] = (belongings.machines + replicas).map(\.metadata.id)
        let mounted: [Volume] = members.volumes.filter {
            restored.contains($0.metadata.name) && !known.contains($0.metadata.id)
        }
        belongings.volumes = (belongings.volumes + mounted).filter { volume in
            volume.spec.attachments.allSatisfy { users.contains($0.machine) }
        }
    }

    var isEmpty: Bool { belongings.isEmpty }

    /// What it frees the names of.
    var removed: Set<ResourceReference> {
        let names: [(kind: String, names: [String])] = [
            ("vm", belongings.machines.map(\.metadata.name)), ("service", belongings.services.map(\.metadata.name)),
            ("volume", belongings.volumes.map(\.metadata.name)),
        ]
        return Set(names.flatMap { kind, names in names.map { ResourceReference(kind, $0) } })
    }

    var machines: [VirtualMachine] { belongings.machines + replicas }

    /// Errors: all that keeps the stack from going to the trash.
    func check(discards: Bool) async throws {
        let kinds: [(kind: Permission.Kind, isNeeded: Bool)] = [
            (.vm, true), (.service, !belongings.services.isEmpty), (.volume, !belongings.volumes.isEmpty),
        ]
        for (kind, isNeeded) in kinds where isNeeded {
            try Caller.acting.require(Permission(kind, .delete), in: tenant, for: "--replace")
        }
        try belongings.checkUnprotected(in: name)
        if let node = try await context.silent(among: machines.compactMap(\.status.node)).min() {
            throw CoveyError(
                .conflict, "node \(try await context.repositories.nodes.name(of: node)) has a member, and is silent",
                remedy: "bring it back, or give it up with covey node rm --force")
        }
        guard !discards else { return }
        var trash: TrashCheck = TrashCheck(context)
        for volume in belongings.volumes where volume.leavesTrash(because: .replaced) { trash.add(volume) }
        for machine in belongings.machines where machine.hasOwnDisk && machine.leavesTrash(because: .replaced) {
            trash.add(rootDiskOf: machine)
        }
        try await trash.require(or: "add --discard")
    }

    func carryOut(discards: Bool) async throws {
        // A caller that leaves must not leave suspended members running, or the stack without its record.
        try await Caller.evenIfLeft {
            try await context.resume(belongings, toEnd: .replaced, purging: [])
            try await context.repositories.stacks.requestRemoval(
                of: name, in: tenant, with: belongings, because: .replaced,
                disposal: Disposal(purge: false, discard: discards))
            try await context.waitForRemoval(ofStack: name, in: tenant)
            guard let spec else { return }
            try await context.repositories.stacks.change(tenant, name) { record in
                record.spec.series = spec.series
                record.spec.lineage = spec.lineage
                record.spec.backups = spec.backups
                record.spec.fork = spec.fork
            }
        }
    }
}
