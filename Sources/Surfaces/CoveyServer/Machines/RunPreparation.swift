internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Crypto
internal import GRPCCore
internal import SwiftProtobuf

/// Takes the ``RunSteps`` of a request. Each has the permissions and the audit entry of its own RPC.
struct RunPreparation: Sendable {
    typealias Request = Covey_V1_CreateVirtualMachineRequest

    let context: ServiceContext
    let tenant: Tenant
    let call: ServerContext

    /// The request without steps. A dry run changes nothing, and leaves out the volumes that it would create.
    func prepare(_ original: Request) async throws -> Request {
        let steps = original.steps
        guard steps != RunSteps() else { return original }
        guard steps.command == nil || original.program.arguments.isEmpty else {
            throw CoveyError(
                .invalid, "the request has both a command and program arguments", remedy: "omit one of them")
        }
        var request = original
        (request.steps, request.tenant) = (RunSteps(), "\(tenant)")
        if steps.command != nil { request.clearProgram() }
        let seed = context.requestID(request.requestID)
        for (index, mount) in request.volumes.enumerated() where steps.createsVolumes && mount.volume.isEmpty {
            // A repeat of the request finds the same volume.
            request.volumes[index].volume = SHA256.hash(data: Array("\(seed) \(mount.path)".utf8)).hexadecimal
            request.volumes[index].anonymous = true
        }
        let missing =
            steps.createsVolumes ? try await missingVolumes(of: request, labelled: Set(steps.volumeLabels.keys)) : []
        if steps.importsKernel, !request.hasKernel, !request.dryRun { try await provideKernel() }
        var trial = request
        trial.dryRun = true
        trial.volumes.removeAll { missing.contains($0.volume) }
        let pulls = try await steps.pulls ? isInRegistryOnly(request.image) : false
        var host = context.settings.node
        if request.dryRun {
            request = trial
        } else if pulls || !missing.isEmpty {
            // A request that would be refused must leave nothing behind.
            let planned = try await VirtualMachineService(context: context).create(request: trial, context: call)
            if !missing.isEmpty { host = try await node(for: missing, of: VirtualMachine(planned.virtualMachine)) }
            if pulls { try await pull(request.image) }
        }
        if let command = steps.command {
            var program = original.program
            let image = try await configuration(of: request)
            program.arguments = try command.resolved(
                in: image, terminal: program.terminal, input: program.standardInput)
            if !program.arguments.isEmpty { request.program = program }
        }
        for name in missing where !request.dryRun {
            let isAnonymous = request.volumes.contains { $0.volume == name && $0.anonymous }
            try await provideVolume(
                name, labels: isAnonymous ? [Volume.anonymousLabel: ""] : steps.volumeLabels[name] ?? [:], on: host)
        }
        return request
    }

    /// Also those that are not ready yet, as when the request is repeated after a restart of the daemon.
    private func missingVolumes(of request: Request, labelled: Set<String>) async throws -> [String] {
        var missing: [String] = []
        guard !request.volumes.isEmpty else { return missing }
        // The trial lacks these mounts, so their permissions and paths are checked here.
        let machine = try MachineRequest(request)
        try Caller.acting.check(machine, in: tenant)
        _ = try await context.validation(on: MachineRouting(context, machine).target).spec(machine)
        for name in machine.volumes.filter({ !$0.readOnly || labelled.contains($0.anonymous ? "" : $0.volume) }).map(
            \.volume)
        where try await ifFound({ try await context.repositories.volumes.get(tenant, name) })?.status.state.isAwaited
            != false
        {
            try Names.check(name, kind: "volume")
            missing.append(name)
        }
        return missing
    }

    /// Where a planned VM's missing volumes are created, and so where it will run.
    private func node(for missing: [String], of planned: VirtualMachine) async throws -> NodeID {
        if let node = planned.status.node { return node }
        if planned.isPinned || !planned.spec.shares.isEmpty, let node = planned.spec.placement?.nodeID { return node }
        for name in missing {
            let begun = try await ifFound { try await context.repositories.volumes.get(tenant, name) }
            if let node = begun?.status.node { return node }
        }
        if let node = planned.spec.placement?.nodeID { return node }
        return try await NodeChoice(context: context, tenant: tenant).node(for: planned.spec) ?? context.settings.node
    }

    /// Begins the import of Debian's kernel if the tenant has none. The VM's start waits for it.
    private func provideKernel() async throws {
        guard try await context.repositories.kernels.visible(to: tenant).isEmpty else { return }
        let request = Covey_V1_ImportKernelRequest.with {
            $0.header.tenant = "\(tenant)"
            $0.header.debian = true
        }
        do {
            _ = try await perform(Covey_V1_Kernels.Method.ImportKernel.descriptor, request) {
                try await KernelService(context: context).importDebian(request.header)
            }
        } catch let error as CoveyError where error.code == .conflict {
            // A concurrent request has begun it.
        }
    }

    private func isInRegistryOnly(_ name: String) async throws -> Bool {
        guard ImageName.reference(name) != nil, CatalogPull(context).entry(named: name) == nil else { return false }
        return try await MachineResolution(context).present(name, tenant: tenant) == nil
    }

    private func pull(_ name: String) async throws {
        let request = Covey_V1_PullImageRequest.with { ($0.tenant, $0.reference) = ("\(tenant)", name) }
        let started = try await perform(Covey_V1_Registries.Method.Pull.descriptor, request) {
            try await RegistryService(context: context).pull(request: request, context: call)
        }
        guard started.hasOperation else { return }
        do { try await context.finish(Operation(started.operation)) } catch let error as CoveyError {
            throw ImageName.explain(error, pulling: name)
        }
    }

    /// Waits for an image that is being pulled or built.
    private func configuration(of request: Request) async throws -> ImageConfiguration? {
        let (resolution, repositories) = (MachineResolution(context), context.repositories)
        guard !request.image.isEmpty else { return nil }
        if request.dryRun { return try await resolution.present(request.image, tenant: tenant)?.status.configuration }
        let image = try await resolution.image(request.image, tenant: tenant, requestID: context.requestID(""))
        guard image.status.state.isAwaited else { return image.status.configuration }
        if let build = try await repositories.operations.latest(.buildImage, target: "\(image.metadata.id)") {
            try await context.finish(build)
        }
        return try await repositories.images.get(image.metadata.id).status.configuration
    }

    /// An existing volume is only awaited: it may be named by its id, which a new volume of that name would shadow.
    private func provideVolume(_ name: String, labels: [String: String], on node: NodeID) async throws {
        let repositories = context.repositories
        if try await ifFound({ try await repositories.volumes.get(tenant, name) }) == nil {
            do { return try await context.finish(createVolume(name, labels: labels, on: node)) } catch let error
                as CoveyError
                where error.code == .conflict
            {
                // A concurrent request may have created it.
                if try await ifFound({ try await repositories.volumes.get(tenant, name) }) == nil { throw error }
            }
        }
        let volume = try await repositories.volumes.get(tenant, name)
        if let creation = try await repositories.operations.latest(.createVolume, target: "\(volume.metadata.id)") {
            try await context.finish(creation)
        }
    }

    private func createVolume(_ name: String, labels: [String: String], on node: NodeID) async throws -> Operation {
        try context.validation.check(volumeLabels: labels)
        let request = Covey_V1_CreateVolumeRequest.with { ($0.tenant, $0.name) = ("\(tenant)", name) }
        return try await perform(Covey_V1_Volumes.Method.Create.descriptor, request) {
            guard try await context.silent(among: [node]).isEmpty else {
                let host = try await context.repositories.nodes.name(of: node)
                throw CoveyError(
                    .unavailable, "volume \(name) cannot be created: node \(host) is down",
                    remedy: "start that node's daemon, or use another --node")
            }
            return try await context.repositories.volumes.create(
                tenant, name: name, labels: labels, spec: VolumeSpec(size: RunSteps.volumeSize, format: .ext4),
                node: node,
                requestID: context.requestID("")
            ).operation
        }
    }

    private func perform<T>(_ method: MethodDescriptor, _ request: some Sendable, _ body: () async throws -> T)
        async throws -> T
    {
        let (rule, caller) = (APIServices.rules[method.fullyQualifiedMethod] ?? .clusterAdmin, Caller.acting)
        try rule.admit(caller, tenant: "\(tenant)")
        let audited = AuditedCall.current?.step(method)
        audited?.identify(caller)
        audited?.describe(request, by: caller, rule)
        await audited?.begin()
        do {
            let result = try await body()
            await audited?.end(nil)
            return result
        } catch {
            await audited?.end(error)
            throw error
        }
    }
}
