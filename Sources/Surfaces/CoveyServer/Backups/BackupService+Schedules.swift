package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
package import GRPCCore
internal import SwiftProtobuf

/// Sets schedules, and keeps what is said about them true of their stores.
extension BackupService {
    package func schedule(request: Covey_V1_ScheduleBackupsRequest, context call: ServerContext) async throws
        -> Covey_V1_VirtualMachine
    {
        let machine = try await context.machine(request.tenant, request.name)
        if let service = machine.spec.service, machine.spec.backups?.ofService == true {
            throw CoveyError(
                .conflict, "vm \(machine.metadata.name) follows the schedule of service \(service.name)",
                remedy: "change that: covey backup schedule \(service.name)")
        }
        let tenant: Tenant = try Tenant(machine.metadata.tenant)
        let schedule = try await schedule(request, after: machine.spec.backups, in: tenant) {
            try await context.scopeNames(of: [machine.spec], in: tenant)
        }
        try await set(schedule, of: machine.metadata.id, requestID: context.requestID(request.requestID))
        return Covey_V1_VirtualMachine(try await context.repositories.machines.get(machine.metadata.id))
    }

    package func scheduleService(request: Covey_V1_ScheduleBackupsRequest, context call: ServerContext) async throws
        -> Covey_V1_ReplicatedService
    {
        guard !request.name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a service") }
        let repositories = context.repositories
        let tenant = try Tenant(named: request.tenant)
        let found = try await repositories.services.get(tenant, request.name)
        try context.checkUse(of: found.spec.current.machine, "service \(found.metadata.name)", in: tenant)
        try await repositories.nodes.require(.volumeProtection)
        var schedule = try await schedule(request, after: found.spec.backups, in: tenant) {
            try await context.scopeNames(of: [found.spec.current.machine], in: tenant)
        }
        schedule?.ofService = true
        let service = try await repositories.services.change(
            found.metadata, "schedule the backups of", requestID: context.requestID(request.requestID)
        ) { service in
            service.spec.backups = schedule
        }
        if schedule == nil { try await removeSchedules(of: service, in: tenant) }
        return Covey_V1_ReplicatedService(service)
    }

    /// Compares the statuses of a tenant's schedules with a store that has lost backups.
    func review(_ access: BackupAccess, in tenant: Tenant, with engine: any BackupEngine) async throws {
        let repositories = context.repositories
        let name = access.store.metadata.name
        let machines = try await repositories.machines.list(tenant).items.filter { $0.spec.backups?.store == name }
        let volumes = try await repositories.volumes.list(tenant).items.filter {
            $0.status.backups?.schedule.store == name
        }
        let stacks = try await repositories.stacks.list(tenant).items.filter { $0.spec.backups?.store == name }
        guard !machines.isEmpty || !volumes.isEmpty || !stacks.isEmpty else { return }
        // One backup too many is better than a claim that cannot be checked.
        let backups = (try? await engine.list(access))?.backups.filter(\.isComplete).map(\.backup) ?? []
        for machine in machines { try await repositories.backupRequests.compare(machine, with: backups) }
        for stack in stacks { try await repositories.backupRequests.compare(stack, with: backups) }
        for volume in volumes { try await repositories.backupRequests.compare(volume, with: backups) }
    }

    /// Nil removes the schedule.
    func schedule(
        _ request: Covey_V1_ScheduleBackupsRequest, after old: BackupSchedule?, in tenant: Tenant,
        ofStack: Bool = false,
        names: () async throws -> ScopeNames
    ) async throws -> BackupSchedule? {
        var change: BackupScheduleChange = try BackupScheduleChange(request)
        guard !change.removes else { return nil }
        guard ofStack || change.verifyEvery == nil else {
            throw CoveyError(
                .invalid, "only a stack has drills", remedy: "schedule its stack or its service with --stack")
        }
        guard change.check == nil || change.verifyEvery != nil else {
            throw CoveyError(.invalid, "a drill's command needs its interval", remedy: "add --verify-every")
        }
        let known: ScopeNames = try await names()
        change.scope = try known.resolve(change.scope)
        let store: BackupStore = try await context.repositories.backupStores.single(
            self.store(change.store, or: old, in: "\(tenant)"), in: tenant)
        let schedule: BackupSchedule = try change.applied(
            to: old, in: store.metadata.name, at: context.repositories.now())
        try await context.requireSupport(of: schedule.scope, among: known)
        if !schedule.scope.needsNames { try known.requireNames(in: schedule.scope, for: store.spec.location) }
        // A node of an earlier release would expire what these keep.
        if schedule.keepDaily != nil || schedule.keepWeekly != nil || schedule.drill != nil {
            try await context.repositories.nodes.require(.completeBackups)
        }
        return schedule
    }

    private func set(_ schedule: BackupSchedule?, of id: MachineID, requestID: String) async throws {
        let asked: String =
            schedule.map {
                "\($0.store) \($0.everyMilliseconds) \($0.keep) \($0.keepDaily ?? 0) \($0.keepWeekly ?? 0) \($0.scope.include) \($0.scope.exclude)"
            } ?? "none"
        let before = try await context.repositories.machines.change(
            id, requestID: requestID, parameters: "backups \(asked)"
        ) { machine in
            machine.spec.backups = schedule
        }.before
        try await context.repositories.backupRequests.record(for: id) {
            $0?.follow(schedule, after: before.spec.backups)
        }
    }

    /// Also those that single VMs were given, and those of the volumes of slots that are not in use.
    private func removeSchedules(of service: ReplicatedService, in tenant: Tenant) async throws {
        let repositories = context.repositories
        for machine in try await repositories.serviceReplicas.list(of: service.metadata.id)
        where machine.spec.backups != nil {
            _ = try await ifFound { try await set(nil, of: machine.metadata.id, requestID: context.requestID("")) }
        }
        for volume in try await repositories.volumes.list(tenant).items
        where service.status.volumes.contains(volume.metadata.name) && volume.writer == nil {
            _ = try await ifFound {
                try await repositories.volumes.updateStatus(volume.metadata.id) { $0.backups = nil }
            }
        }
    }
}
