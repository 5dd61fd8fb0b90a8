internal import CoveyModel
internal import CoveyRepositories

/// Turns the options of a service's replicas into a template, with the checks and permissions of a VM's.
struct TemplateResolution {
    let context: ServiceContext
    let tenant: Tenant
    let requestID: String
    var dryRun = false

    private var repositories: Repositories { context.repositories }
    /// ``ServiceAdmission`` looks for the secrets.
    private var resolution: MachineResolution {
        var resolution = MachineResolution(context, dryRun: dryRun)
        resolution.requiresSecrets = false
        return resolution
    }

    /// - Parameter old: The template that it replaces.
    func resolve(_ options: MachineRequest, replacing old: MachineSpec? = nil) async throws -> MachineSpec {
        var request = options
        request.restart = options.restart ?? .always
        try Caller.acting.check(request, in: tenant)
        let routing = try await MachineRouting(context, request)
        let mounts = try await context.validation(on: routing.target).spec(request).volumes
        request.volumes = []
        var spec = try await resolution.resolve(request, routing, tenant: tenant, requestID: requestID)
        spec.volumes = try await resolve(mounts, after: old)
        if let ttl = request.ttl { spec.setTTL(ttl, at: repositories.now()) }
        spec.placement = request.placement
        spec.placement?.nodeID = routing.target
        spec.placement = spec.placement?.unlessDefault
        try await routing.checkVolumes(of: spec)
        return spec
    }

    func apply(_ change: ServiceChange, to old: VirtualMachine) async throws -> VirtualMachine {
        var machine = old
        if let options = change.template {
            machine.spec = try await resolve(options, replacing: old.spec)
            machine.metadata.labels = options.labels
        }
        if !change.patch.isEmpty { try await apply(change.patch, to: &machine) }
        if let name = change.image {
            try await resolution.setImage(name, of: &machine.spec, tenant: tenant, requestID: requestID)
        }
        if !change.command.isEmpty {
            machine.spec.program = machine.spec.program ?? Program(arguments: [])
            machine.spec.program?.arguments = change.command
        }
        if change.ready != nil || change.readyProbe != nil {
            machine.spec.ready = change.ready ?? .probe
            machine.spec.readyProbe = change.readyProbe
        }
        for file in change.files where !machine.spec.files.contains(file) {
            machine.spec.files.removeAll { $0.path == file.path }
            machine.spec.files.append(file)
        }
        if !change.machine.isEmpty { try await apply(change.machine, to: &machine) }
        try context.validation.check(labels: machine.metadata.labels)
        let stacks = try await context.stackRecords(from: old.metadata.labels, to: machine.metadata.labels, in: tenant)
        let realPaths: [String: String] = try await context.realPaths(of: machine.spec, in: stacks)
        for stack in stacks { try stack.confine(&machine.spec, realPaths: realPaths) }
        guard machine.spec != old.spec else { return machine }
        try await context.validation(on: nil).check(machine.spec)
        try Caller.acting.check(creating: machine.spec, in: tenant)
        if change.template == nil, change.patch.isEmpty || !change.machine.isEmpty {
            try await context.grantSecrets(of: machine.spec, in: tenant, mustExist: false, dryRun: dryRun)
        }
        return machine
    }

    func imageDigest(of template: MachineSpec) async throws -> String? {
        let status = try await resolution.image(of: template)?.status
        return status?.origin?.manifestDigest ?? status?.digest
    }

    private func apply(_ patch: MachinePatch, to machine: inout VirtualMachine) async throws {
        let (request, base) = try await resolution.request(for: machine, patch, tenant: tenant, requestID: requestID)
        var spec = try await resolve(request, replacing: base)
        try spec.keep(base, despite: patch, on: nil)
        machine.spec = spec
        machine.metadata.labels = request.labels
    }

    private func apply(_ asked: MachineChange, to machine: inout VirtualMachine) async throws {
        var change = asked
        let before = machine.spec
        try Caller.acting.check(change, in: tenant)
        change.life = repositories.machines.resolved(change.life)
        if let networks = change.networks { change.networks = try await resolution.networks(networks, tenant: tenant) }
        try await resolution.checkFree([], cluster: change.clusterPorts)
        var kernel: KernelChoice?
        if let name = change.kernel { kernel = try await resolution.kernel(named: name, tenant: tenant) }
        // A VM tells its volumes apart by their ids, which a replica's own do not have yet.
        change.attach = []
        try change.apply(to: &machine, volumes: Volumes.limit, kernel: kernel?.id == before.kernelID ? nil : kernel)
        machine.spec.adoptNextKernel()
        for mount in try await resolve(asked.attach, after: before) where !machine.spec.volumes.contains(mount) {
            machine.spec.volumes.append(mount)
        }
    }

    /// A writable volume that does not exist gets no id, and so is created for each replica. A mount that the old template
    /// has keeps its meaning, whichever volumes exist now.
    private func resolve(_ mounts: [VolumeMount], after old: MachineSpec?) async throws -> [VolumeMount] {
        var resolved: [VolumeMount] = []
        for given in mounts {
            let mount = VolumeMount(
                volume: given.volume, path: MachineValidation.plain(given.path), readOnly: given.readOnly)
            let before = old?.volumes.first { $0.volume == mount.volume }
            let wasOwn = before != nil && before?.volumeID == nil
            let exists = try await ifFound { try await repositories.volumes.named(mount.volume, tenant) } != nil
            if let lost = before?.volumeID, !exists {
                resolved.append(
                    VolumeMount(volume: mount.volume, volumeID: lost, path: mount.path, readOnly: mount.readOnly))
            } else if mount.readOnly || exists && !wasOwn {
                resolved += try await resolution.volumes([mount], tenant: tenant)
            } else {
                try context.validation.check(path: mount.path, of: "volume \(mount.volume)", isDevice: false)
                resolved.append(mount)
            }
        }
        return resolved
    }
}
