internal import CoveyModel
internal import CoveyRepositories

/// Looks up the workloads that a request names, and enforces that permissions follow effects: a call that changes what
/// a VM or task runs, or reads its output, needs the ``MachineSpec/hostPermissions`` of its spec.
extension ServiceContext {
    /// A VM by the names in a request.
    func machine(_ tenant: String, _ name: String) async throws -> VirtualMachine {
        guard !name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a VM") }
        let tenant = try Tenant(named: tenant)
        let machine = try await repositories.machines.get(tenant, name)
        try checkUse(of: machine.spec, "vm \(machine.metadata.name)", in: tenant)
        // Its root can reach whatever the other members have.
        if machine.status.sharedKernel != nil, isUseRestricted(in: tenant) {
            try Caller.acting.require(
                Permission(.hostShare, .use), in: tenant, for: "vm \(machine.metadata.name) in a shared kernel")
        }
        return machine
    }

    /// A task by the names in a request.
    func task(_ tenant: String, _ name: String) async throws -> BatchTask {
        guard !name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a task") }
        let tenant = try Tenant(named: tenant)
        let task = try await repositories.tasks.get(tenant, name)
        try checkUse(of: task.spec.machine, "task \(task.metadata.name)", in: tenant)
        return task
    }

    /// A snapshot by the names in a request. It holds the disk and memory of its source, and can replace them.
    func snapshot(_ tenant: String, _ name: String) async throws -> Snapshot {
        guard !name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a snapshot") }
        let tenant = try Tenant(named: tenant)
        let snapshot = try await repositories.snapshots.get(tenant, name)
        guard isUseRestricted(in: tenant) else { return snapshot }
        try checkUse(of: snapshot.spec.content, "snapshot \(snapshot.metadata.name)", in: tenant)
        if let source = try await ifFound({ try await repositories.machines.get(snapshot.spec.machine.machine) }) {
            try checkUse(of: source.spec, "vm \(source.metadata.name)", in: tenant)
        }
        return snapshot
    }

    /// The same, for a call that creates VMs from it.
    func snapshotToRun(_ tenant: String, _ name: String) async throws -> Snapshot {
        let snapshot = try await snapshot(tenant, name)
        try await checkCopy(snapshot.spec.content, in: try Tenant(named: tenant))
        return snapshot
    }

    /// Checks the spec of a VM that is copied from another VM or from a snapshot.
    func checkCopy(_ spec: MachineSpec, in tenant: Tenant) async throws {
        try Caller.acting.check(creating: spec, in: tenant)
        try await grantSecrets(of: spec, in: tenant, mustExist: false)
        guard isUseRestricted(in: tenant) else { return }
        for mount in spec.volumes {
            guard let id = mount.volumeID, let volume = try await ifFound({ try await repositories.volumes.get(id) })
            else { continue }
            try await checkUse(of: volume, writes: !mount.readOnly, in: tenant)
        }
    }

    /// Checks a call that copies or overwrites volumes as part of a snapshot.
    func checkUse(
        ofVolumes ids: [VolumeID], _ verbs: [Permission.Verb], writes: Bool = false, in tenant: Tenant
    ) async throws {
        guard !ids.isEmpty else { return }
        for verb in verbs {
            try Caller.acting.require(Permission(.volume, verb), in: tenant, for: "a snapshot with volumes")
        }
        guard isUseRestricted(in: tenant) else { return }
        for id in ids {
            guard let volume = try await ifFound({ try await repositories.volumes.get(id) }),
                volume.metadata.tenant == tenant.description
            else { continue }
            try await checkUse(of: volume, writes: writes, in: tenant)
        }
    }

    /// Writing a volume changes the input of the VMs and tasks that mount it, and reading it reads their output.
    func checkUse(of volume: Volume, writes: Bool, in tenant: Tenant) async throws {
        guard isUseRestricted(in: tenant) else { return }
        let id = volume.metadata.id
        var users = try await repositories.tasks.list(tenant, mounting: id).map {
            (name: "task \($0.metadata.name)", spec: $0.spec.machine)
        }
        for attachment in volume.spec.attachments {
            guard let machine = try await ifFound({ try await repositories.machines.get(attachment.machine) })
            else { continue }
            users.append(("vm \(machine.metadata.name)", machine.spec))
        }
        users += try await repositories.volumes.claimants(of: id).map { ("vm \($0.metadata.name)", $0.spec) }
        for service in try await repositories.services.list(tenant).items {
            let name = "service \(service.metadata.name)"
            users += service.spec.templates.map { (name, $0) }
            guard service.status.volumes.contains(volume.metadata.name) else { continue }
            try checkUse(of: service.spec.current.machine, "volume \(volume.metadata.name) of \(name)", in: tenant)
        }
        for (name, spec) in users
        where spec.declaredVolumes.contains(where: { $0.volumeID == id && (writes || !$0.readOnly) }) {
            try checkUse(of: spec, "volume \(volume.metadata.name) of \(name)", in: tenant)
        }
    }

    /// False if no spec could make this call fail, which saves the reads.
    private func isUseRestricted(in tenant: Tenant) -> Bool {
        MethodRule.current?.usesWorkload == true
            && Permission.Kind.allCases.contains {
                ($0.isHost || $0 == .secret) && !Caller.acting.may(Permission($0, .use), in: tenant)
            }
    }

    func checkUse(of spec: MachineSpec, _ name: String, in tenant: Tenant) throws(CoveyError) {
        guard isUseRestricted(in: tenant) else { return }
        for needed in spec.hostPermissions {
            try Caller.acting.require(needed.permission, in: tenant, for: "\(name) with \(needed.option)")
        }
    }
}
