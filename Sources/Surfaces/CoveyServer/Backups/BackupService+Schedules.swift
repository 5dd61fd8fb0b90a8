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
        let schedule = try await schedule(request, after: machine.spec.backups, in: machine.metadata.tenant)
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
        var schedule = try await schedule(request, after: found.spec.backups, in: found.metadata.tenant)
        schedule?.ofService = true
        let service = try await repositories.services.change(
            found.metadata, "schedule the backups of", requestID: context.requestID(request.requestID)
        ) { service in
            let since = service.spec.backups?.since
            service.spec.backups = schedule
            if let since { service.spec.backups?.since = since }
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
    func schedule(_ request: Covey_V1_ScheduleBackupsRequest, after old: BackupSchedule?, in tenant: String)
        async throws -> BackupSchedule?
    {
        guard request.hasEvery else { return nil }
        return try BackupSchedule(
            store: try await store(request.store, or: old, in: tenant),
            every: .milliseconds(try request.every.milliseconds("every")), keep: try Int(wire: request.keep, "keep"),
            since: context.repositories.now())
    }

    private func set(_ schedule: BackupSchedule?, of id: MachineID, requestID: String) async throws {
        let asked = schedule.map { "\($0.store) \($0.everyMilliseconds) \($0.keep)" } ?? "none"
        let before = try await context.repositories.machines.change(
            id, requestID: requestID, parameters: "backups \(asked)"
        ) { machine in
            // Setting a schedule again must not hide that its backups are overdue.
            let since = machine.spec.backups?.since
            machine.spec.backups = schedule
            if let since { machine.spec.backups?.since = since }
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
