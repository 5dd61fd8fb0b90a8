package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Backups`.
package struct BackupService: Covey_V1_Backups.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Backups",
        [
            RPC("AddStore", .tenant((.backup, .change)), .post("backup-stores")),
            RPC("ListStores", .tenant((.backup, .read)), .get("backup-stores")),
            RPC("RemoveStore", .tenant((.backup, .change)), .delete("backup-stores/{name}")),
            RPC("Create", .tenant((.backup, .create), (.vm, .use)), .post("vms/{name}/backup")),
            RPC(
                "Schedule", .tenant((.backup, .create), (.backup, .delete), (.vm, .use)),
                .post("vms/{name}/backup-schedule")),
            RPC(
                "ScheduleService", .tenant((.backup, .create), (.backup, .delete), (.vm, .use), (.service, .change)),
                .post("services/{name}/backup-schedule")),
            RPC("CreateStack", .tenant((.backup, .create), (.vm, .use)), .post("stacks/{name}/backup")),
            RPC(
                "ScheduleStack", .tenant((.backup, .create), (.backup, .delete), (.vm, .use)),
                .post("stacks/{name}/backup-schedule")),
            RPC("List", .tenant((.backup, .read)), .get("backups")),
            RPC("Get", .tenant((.backup, .read)), .get("backups/{name}")),
            RPC(
                "Restore", .tenant((.backup, .use), (.vm, .create), (.vm, .change), (.image, .create)),
                .post("backups/{name}/restore", .events)),
            RPC(
                "RestoreStack", .tenant((.backup, .use), (.vm, .create), (.vm, .change), (.image, .create)),
                .post("stacks/{name}/restore", .events)),
            RPC(
                "RestoreVolumes", .tenant((.backup, .use), (.volume, .create)),
                .post("backups/{name}/restore-volumes", .events)),
            RPC(
                "Verify", .tenant((.backup, .use), (.vm, .create), (.vm, .change), (.image, .create)),
                .post("backups/{name}/verify", .events)),
            RPC("Delete", .tenant((.backup, .delete)), .delete("backups/{name}")),
        ],
        models: [ModelForm(Covey_V1_BackupStore.self, BackupStore.init), ModelForm(Covey_V1_Backup.self, Backup.init)])

    let context: ServiceContext
    private var stores: BackupStores { context.repositories.backupStores }

    package func addStore(
        request: Covey_V1_AddBackupStoreRequest, context call: ServerContext
    ) async throws -> Covey_V1_BackupStore {
        let tenant = try Tenant(named: request.tenant)
        let location = try BackupLocation(parsing: request.location)
        let spec = BackupStoreSpec(
            location: location, mayReachHost: Caller.acting.may(Permission(.hostBackup, .use), in: tenant))
        let access = BackupAccess(
            store: try stores.plan(tenant, name: request.name, spec: spec),
            credentials: try BackupCredentials(request.files, for: location))
        if request.replace { try await checkRedirection(of: request.name, in: tenant) }
        try await context.repositories.nodes.require(.backups)
        _ = try await context.repositories.tenants.get(tenant)
        let engine = try await context.gateway.backups(on: context.settings.node).engine
        let old = try await ifFound { try await stores.single(request.name, in: tenant) }
        let store = try await stores.add(
            access, replaces: request.replace, requestID: context.requestID(request.requestID)
        ) {
            try await engine.prepare(access)
        }
        if let old, old.spec.location != location { try await review(access, in: tenant, with: engine) }
        return Covey_V1_BackupStore(store)
    }

    package func listStores(
        request: Covey_V1_ListBackupStoresRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListBackupStoresResponse {
        let found = try await stores.list(try Tenant(named: request.tenant))
        let page = try Page(found.items, size: request.pageSize, token: request.pageToken) { $0.metadata.name }
        return .with {
            $0.items = page.items.map { .init($0) }
            $0.nextPageToken = page.next
        }
    }

    package func removeStore(
        request: Covey_V1_RemoveBackupStoreRequest, context call: ServerContext
    ) async throws -> Covey_V1_RemoveBackupStoreResponse {
        guard !request.name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a backup store") }
        try await stores.remove(
            try Tenant(named: request.tenant), request.name, requestID: context.requestID(request.requestID))
        return Covey_V1_RemoveBackupStoreResponse()
    }

    package func create(request: Covey_V1_CreateBackupRequest, context call: ServerContext) async throws
        -> Covey_V1_Operation
    {
        let machine = try await context.machine(request.tenant, request.name)
        let names: ScopeNames = try await context.scopeNames(of: [machine.spec], in: Tenant(machine.metadata.tenant))
        var backup = BackupRequest(
            machine: machine.metadata.id,
            store: try await store(request.store, or: machine.spec.backups, in: machine.metadata.tenant),
            scheduled: false)
        backup.scope = try await context.scope(BackupScope(request.scope), among: names, schedule: machine.spec.backups)
        return Covey_V1_Operation(
            try await context.repositories.backupRequests.create(
                backup, requestID: context.requestID(request.requestID)))
    }

    package func list(
        request: Covey_V1_ListBackupsRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListBackupsResponse {
        let catalog = try await BackupCatalog(context, tenant: request.tenant)
        if request.store.isEmpty, try await stores.list(catalog.tenant).items.isEmpty { return .init() }
        let (found, errors) = try await catalog.list(in: request.store)
        let wholes = Set(found.map(\.stored.backup).filter(\.isOfWholeStack).map(\.id))
        return .with { response in
            let stores: [[Backup]] = Array(Dictionary(grouping: found.map(\.stored.backup), by: \.store).values)
            response.items = stores.flatMap(\.markingHeld).sorted { ($0.takenAt, $0.id) < ($1.takenAt, $1.id) }.filter {
                backup in
                if !request.stack.isEmpty { return backup.isOfWholeStack && backup.stack?.name == request.stack }
                guard let part = backup.stack else { return request.vm.isEmpty || backup.matches(request.vm) }
                return request.vm.isEmpty
                    ? backup.isOfWholeStack : wholes.contains(part.backup) && backup.matches(request.vm)
            }.map { .init($0) }
            response.errors = errors.map { .init($0) }
        }
    }

    package func get(request: Covey_V1_GetBackupRequest, context call: ServerContext) async throws -> Covey_V1_Backup {
        let catalog = try await BackupCatalog(context, tenant: request.tenant)
        let found = try await catalog.find(request.name, in: request.store)
        var backup = found.stored.backup
        if backup.isOfWholeStack {
            let manifest = try await catalog.gateway.engine.manifest(
                StackManifest.self, of: found.stored, in: found.access)
            backup.stackContents = manifest.contents
        } else {
            let manifest = try await catalog.machineManifest(of: found)
            backup.contents = manifest.contents
            backup.contents?.secrets = manifest.machine.spec.secretNames
        }
        return Covey_V1_Backup(backup)
    }

    package func delete(request: Covey_V1_DeleteBackupRequest, context call: ServerContext) async throws
        -> Covey_V1_Backup
    {
        let catalog = try await BackupCatalog(context, tenant: request.tenant)
        let found = try await catalog.find(request.name, in: request.store)
        let backup = found.stored.backup
        if let part = backup.stack, !backup.isOfWholeStack {
            throw CoveyError(
                .conflict, "backup \(backup.id) is a part of a backup of stack \(part.name)",
                remedy: "delete the whole: covey backup rm \(part.backup)")
        }
        let doomed = backup.isOfWholeStack ? try await catalog.parts(of: found) : [found.stored]
        try await catalog.gateway.engine.remove(doomed, from: found.access)
        try await review(found.access, in: catalog.tenant, with: catalog.gateway.engine)
        return Covey_V1_Backup(found.stored.backup)
    }

    /// The store that a request names, or else that of a schedule, or else the only one.
    func store(_ name: String, or schedule: BackupSchedule?, in tenant: String) async throws -> String {
        try await stores.single(name.isEmpty ? schedule?.store ?? "" : name, in: Tenant(tenant)).metadata.name
    }

    /// Replacing a store sends the scheduled backups elsewhere, so it needs what scheduling them needs.
    private func checkRedirection(of store: String, in tenant: Tenant) async throws {
        let templates = try await context.repositories.services.list(tenant).items
            .filter { $0.spec.backups?.store == store }.map(\.template)
        let machines = try await context.repositories.machines.list(tenant).items.filter {
            $0.spec.backups?.store == store
        }
        let ofStacks = try await context.repositories.stacks.survey(tenant).filter {
            $0.record?.spec.backups?.store == store
        }
        .flatMap { $0.members.machines + $0.members.services.map(\.template) }
        for machine in machines + templates + ofStacks {
            let what = "redirecting the backups of vm \(machine.metadata.name)"
            for permission in [Permission(.vm, .use)] + machine.spec.hostPermissions.map(\.permission) {
                try Caller.acting.require(permission, in: tenant, for: what)
            }
        }
    }
}
