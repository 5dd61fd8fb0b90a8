internal import CoveyClient
internal import CoveyModel
internal import CoveyStacks

extension StackApplication {
    /// Errors: ``ErrorCode/notFound`` or ``ErrorCode/invalid`` if a step's new schedule would have no store, or one that
    /// overlaps a directory which it does not name.
    func checkStore(of step: StackStep) async throws {
        guard let resource = step.newSchedule, resource.backupInterval != nil else { return }
        let all: [BackupStore] = try await client.backups.stores()
        let stores: [String] = all.map(\.metadata.name)
        let what: String = "its backups need a store"
        if let name = resource.text("backupStore") ?? (stores.count == 1 ? stores.first : nil) {
            guard let store = all.first(where: { $0.metadata.name == name }) else {
                throw CoveyError.notFound(
                    "backup store", name, remedy: "add it: covey backup store add \(name) LOCATION --password-file FILE"
                )
            }
            return try step.requireNames(for: store.spec.location)
        }
        throw stores.isEmpty
            ? CoveyError(.notFound, what, remedy: "add one: covey backup store add NAME LOCATION --password-file FILE")
            : CoveyError(
                .invalid, "\(what), and there are several",
                remedy: "set backupStore to one of \(stores.joined(separator: ", "))")
    }

    /// Tells the daemon which VMs, services and volumes a backup of the stack has, and in which order they start.
    func declare() async throws {
        do { try await client.stacks.declare(stack, StackDeclaration(file)) } catch let error as CoveyError
            where [.denied, .notFound].contains(error.code)
        {
            // Its backups then have what carries its label. A role that cannot make them can still apply.
        }
    }

    /// Sets or removes the schedule of a VM, a service or the stack, unless it declares none, or has the declared one.
    ///
    /// - Parameter isNew: Whether it was just created. It then keeps the names that it has inherited from its volumes.
    func setSchedule(of resource: StackResource, isNew: Bool = true) async throws {
        guard resource.text("backupEvery") != nil else { return }
        let present: BackupSchedule? = try await schedule(of: resource)
        guard var change = resource.scheduleChange(from: present, keepsNames: isNew) else { return }
        do { try await send(change, for: resource) } catch let error as CoveyError where error.code == .invalid {
            // Only the daemon knows whether a member that was excluded by hand is still lacking.
            let paths: [String] = change.scope.exclude.filter { $0.hasPrefix("/") }
            guard paths != change.scope.exclude else { throw error }
            change.scope.exclude = paths
            try await send(change, for: resource)
        }
    }

    private func schedule(of resource: StackResource) async throws -> BackupSchedule? {
        switch resource.kind {
        case .machines: return try await client.machines.get(resource.name).spec.backups
        case .services: return try await client.services.get(resource.name).spec.backups
        case .stack: return try await client.stackSummary(resource.name)?.backups
        case .networks, .volumes, .images: return nil
        }
    }

    private func send(_ change: BackupScheduleChange, for resource: StackResource) async throws {
        switch resource.kind {
        case .machines: _ = try await client.backups.schedule(resource.name, change)
        case .services: _ = try await client.backups.schedule(service: resource.name, change)
        case .stack: _ = try await client.backups.schedule(stack: resource.name, change)
        case .networks, .volumes, .images: break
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
            case .networks, .images, .stack: break
            }
        }
    }
}
