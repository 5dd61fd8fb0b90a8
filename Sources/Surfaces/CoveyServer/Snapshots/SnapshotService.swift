package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Snapshots`.
package struct SnapshotService: Covey_V1_Snapshots.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Snapshots",
        [
            RPC("Create", .tenant((.snapshot, .create), (.vm, .use)), .post("snapshots")),
            RPC("Get", .tenant((.snapshot, .read)), .get("snapshots/{name}")),
            RPC("List", .tenant((.snapshot, .read)), .get("snapshots")),
            RPC("Delete", .tenant((.snapshot, .delete)), .delete("snapshots/{name}")),
            RPC("Restore", .tenant((.snapshot, .use)), .post("snapshots/{name}/restore")),
            RPC(
                "Schedule", .tenant((.snapshot, .create), (.snapshot, .delete), (.vm, .use)),
                .put("vms/{machine}/snapshot-schedule")),
            RPC("Export", .tenant((.snapshot, .use)), .get("snapshots/{name}/export", .download)),
            RPC(
                "Replicate", .tenant((.snapshot, .create), (.snapshot, .use)),
                .post("snapshots/{name}/replicate", .events)),
            RPC(
                "ImportSnapshot", .tenant((.snapshot, .create), (.hostMemory, .use)), .post("import/snapshot", .upload)),
        ], models: [ModelForm(Covey_V1_Snapshot.self, Snapshot.init)])

    let context: ServiceContext

    package func create(
        request: Covey_V1_CreateSnapshotRequest, context call: ServerContext
    ) async throws -> Covey_V1_SnapshotMutation {
        try context.validation.check(labels: request.labels)
        let machine = try await context.machine(request.tenant, request.machine)
        try await checkVolumes(of: machine)
        let asked = try await context.repositories.snapshots.create(
            of: machine.metadata.id, name: request.hasName ? request.name : nil, labels: request.labels,
            drivers: try await context.forkingDrivers(machine), requestID: context.requestID(request.requestID))
        var answer = mutation(asked.snapshot, asked.operation)
        answer.left = MachineClone(of: machine, copiesVolumes: true).left
        return answer
    }

    package func get(
        request: Covey_V1_GetSnapshotRequest, context call: ServerContext
    ) async throws -> Covey_V1_Snapshot {
        Covey_V1_Snapshot(try await snapshot(request.tenant, request.name))
    }

    package func list(
        request: Covey_V1_ListSnapshotsRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListSnapshotsResponse {
        let found = try await context.repositories.snapshots.list(
            try Tenant(named: request.tenant), labels: request.labels)
        let page = try Page(found.items, size: request.pageSize, token: request.pageToken) { $0.metadata.name }
        return .with { ($0.items, $0.nextPageToken) = (page.items.map { .init($0) }, page.next) }
    }

    package func delete(
        request: Covey_V1_DeleteSnapshotRequest, context call: ServerContext
    ) async throws -> Covey_V1_SnapshotMutation {
        let snapshot = try await snapshot(request.tenant, request.name)
        let replicas = try await SnapshotReplication(context: context, original: snapshot).replicas()
        try await context.repositories.snapshots.checkUnused(snapshot, replicas: replicas)
        let disposal = Disposal(purge: request.purge, discard: request.discard)
        if disposal == .keep, !replicas.isEmpty, snapshot.leavesTrash {
            var check = TrashCheck(context)
            check.add(snapshot)
            try await check.require(or: "add --purge")
        }
        for replica in replicas where !replica.spec.deleting {
            _ = try await context.repositories.snapshots.requestRemoval(
                replica.metadata.id, node: context.settings.node, requestID: context.requestID(""),
                disposal: max(disposal, .keepIfPossible))
        }
        let changed = try await context.repositories.snapshots.requestRemoval(
            snapshot.metadata.id, node: context.settings.node, requestID: context.requestID(request.requestID),
            disposal: disposal)
        return mutation(changed.snapshot, changed.operation)
    }

    package func restore(
        request: Covey_V1_RestoreSnapshotRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let tenant = try Tenant(named: request.tenant)
        for verb in request.hasNewName ? [Permission.Verb.create] : [.change, .delete, .use] {
            // Putting a VM back discards what it has written since.
            try Caller.acting.require(Permission(.vm, verb), in: tenant, for: "this restore")
        }
        let snapshot = try await snapshot(request.tenant, request.name)
        let requestID = context.requestID(request.requestID)
        let claim = try PoolClaim(request.claim)
        try context.validation.check(claim)
        guard request.hasNewName || claim == PoolClaim() else {
            throw CoveyError(.invalid, "a VM that is reverted keeps its options", remedy: "omit them, or give new_name")
        }
        if claim.onExpiry != nil || claim.isolated { try await context.repositories.nodes.require(.sandboxes) }
        let made: (machine: VirtualMachine, operation: CoveyModel.Operation)
        let volumes = snapshot.status.volumes.map(\.id)
        if request.hasNewName {
            try await context.checkUse(ofVolumes: volumes, [.create, .use], in: tenant)
            try await context.checkCopy(snapshot.spec.content, in: tenant)
            try await context.grantSecrets(of: claim, in: tenant)
            try snapshot.checkUsable()
            var content = try await context.repositories.content(of: snapshot)
            content.startsCold = request.cold
            claim.apply(to: &content)
            made = try await context.repositories.machines.create(
                tenant, name: request.newName, labels: claim.labels, spec: content,
                node: snapshot.status.node ?? context.settings.node, ttl: claim.ttl, requestID: requestID)
        } else {
            try await context.checkUse(ofVolumes: volumes, [.change, .delete, .use], writes: true, in: tenant)
            if !request.discard { try await checkTrash(forRevertTo: snapshot) }
            made = try await context.repositories.snapshots.restore(
                snapshot.metadata.id, cold: request.cold, overwritesVolumes: request.overwriteVolumes,
                disposal: Disposal(purge: false, discard: request.discard), requestID: requestID)
        }
        return .with { ($0.virtualMachine, $0.operation) = (.init(made.machine), .init(made.operation)) }
    }

    package func schedule(
        request: Covey_V1_ScheduleSnapshotsRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachine {
        let schedule = request.hasSchedule ? try SnapshotSchedule(request.schedule) : nil
        let machine = try await context.machine(request.tenant, request.machine)
        if schedule != nil {
            try machine.checkIsNoReplica(remedy: "use covey backup schedule, which its successors inherit")
        }
        if schedule != nil { try await checkVolumes(of: machine) }
        let drivers = try await context.forkingDrivers(machine)
        let asked = schedule.map { "\($0.everyMilliseconds) \($0.keep)" } ?? "none"
        let changed = try await context.repositories.machines.change(
            machine.metadata.id, requestID: context.requestID(request.requestID), parameters: "snapshots \(asked)"
        ) { machine in
            // What can never be taken is said now, and not at night.
            if schedule != nil { try machine.checkForkable(drivers: drivers) }
            machine.spec.snapshots = schedule
        }
        return Covey_V1_VirtualMachine(changed.after)
    }

    func snapshot(_ tenant: String, _ name: String) async throws -> Snapshot {
        try await context.snapshot(tenant, name)
    }

    private func checkTrash(forRevertTo snapshot: Snapshot) async throws {
        let repositories = context.repositories
        guard let machine = try await ifFound({ try await repositories.machines.get(snapshot.spec.machine.machine) }),
            [.stopped, .failed].contains(machine.status.phase)
        else { return }
        // The trash gets only disks that were shut down, unless the VM cannot run again.
        if machine.isSuspended, machine.status.phase == .stopped, !machine.spec.sleeps, !machine.isScratch {
            let name: String = machine.metadata.name
            throw CoveyError(
                .conflict, "vm \(name) is suspended, and would lose what its programs have not written",
                remedy: "stop it first (covey vm stop \(name)), or add --discard",
                resource: ResourceReference("vm", name))
        }
        var check = TrashCheck(context)
        if !machine.isScratch { check.add(rootDiskOf: machine) }
        for copy in snapshot.status.volumes where machine.spec.volumeIDs.contains(copy.id) {
            check.add(try await repositories.volumes.get(copy.id), written: copy.allocated)
        }
        try await check.require(or: "add --discard")
    }

    private func checkVolumes(of machine: VirtualMachine) async throws {
        let ids = machine.spec.writableVolumes.compactMap(\.volumeID)
        try await context.checkUse(ofVolumes: ids, [.use], in: try Tenant(machine.metadata.tenant))
    }

    private func mutation(_ snapshot: Snapshot, _ operation: CoveyModel.Operation) -> Covey_V1_SnapshotMutation {
        .with { ($0.snapshot, $0.operation) = (.init(snapshot), .init(operation)) }
    }
}
