internal import CoveyClient
internal import CoveyModel
internal import CoveyStacks

extension StackApplication {
    /// Errors: ``ErrorCode/notFound`` or ``ErrorCode/invalid`` if a declared schedule would have no store.
    func requireStore(of resource: StackResource) async throws {
        guard resource.backupInterval != nil else { return }
        let stores = try await client.backups.stores().map(\.metadata.name)
        let what = "its backups need a store"
        if let name = resource.text("backupStore"), !stores.contains(name) {
            throw CoveyError.notFound(
                "backup store", name, remedy: "add it: covey backup store add \(name) LOCATION --password-file FILE")
        }
        guard resource.text("backupStore") == nil, stores.count != 1 else { return }
        throw stores.isEmpty
            ? CoveyError(.notFound, what, remedy: "add one: covey backup store add NAME LOCATION --password-file FILE")
            : CoveyError(
                .invalid, "\(what), and there are several",
                remedy: "set backupStore to one of \(stores.joined(separator: ", "))")
    }

    /// Tells the daemon which VMs, services and volumes a backup of the stack has, and in which order they start.
    func declare(_ file: Stack) async throws {
        do { try await client.stacks.declare(stack, StackDeclaration(file)) } catch let error as CoveyError
            where [.denied, .notFound].contains(error.code)
        {
            // Its backups then have what carries its label. A role that cannot make them can still apply.
        }
    }

    /// Sets or removes the schedule of a VM or service, unless it declares none, or has the declared one.
    func setSchedule(of resource: StackResource) async throws {
        guard resource.text("backupEvery") != nil else { return }
        let isService = resource.kind == .services
        let present =
            isService
            ? try await client.services.get(resource.name).spec.backups
            : try await client.machines.get(resource.name).spec.backups
        let every = resource.backupInterval
        let keep = resource.number("backupKeep")
        let store = resource.text("backupStore") ?? present?.store
        guard present?.every != every || every != nil && (present?.keep != keep || present?.store != store) else {
            return
        }
        let change: BackupScheduleChange = BackupScheduleChange(store: store ?? "", every: every, keep: keep ?? 0)
        if isService {
            _ = try await client.backups.schedule(service: resource.name, change)
        } else {
            _ = try await client.backups.schedule(resource.name, change)
        }
    }
}

extension StackDeclaration {
    init(_ file: Stack) {
        self.init()
        for resource in file.resources {
            switch resource.kind {
            case .machines, .services: workloads[resource.name] = resource.after
            case .volumes: volumes.append(resource.name)
            case .networks, .images: break
            }
        }
    }
}

extension StackResource {
    fileprivate var backupInterval: Duration? { text("backupEvery").flatMap { Duration(text: $0) } }
}

extension StackStep {
    /// Its resource with the whole backup schedule; nil if the step does not change that.
    var newSchedule: StackResource? {
        let differs = differences.contains { difference in
            StackField.backupSchedule.contains { $0.name == difference.field }
        }
        return differs || action == .create ? resource.keepingSchedule(of: there) : nil
    }

    /// Its differences, apart from those of the backup schedule.
    var otherDifferences: [Difference] {
        differences.filter { difference in !StackField.backupSchedule.contains { $0.name == difference.field } }
    }
}
