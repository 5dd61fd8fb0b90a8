internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler

extension StackRestorePlan {
    /// Gives up the ports that cannot be published. Errors: all else that is missing or in the way.
    mutating func check() async throws {
        let starts: Bool = wish.starts
        let repositories = context.repositories
        var preflight = Preflight(context, tenant: tenant)
        preflight.add(conflicts)
        for index in workloads.indices where !created.contains(workloads[index].reference) && wish.replacement == nil {
            if let obstacle = try await obstacleToPorts(of: workloads[index].request) {
                workloads[index].dropPorts(because: obstacle.message)
            }
        }
        var planned: [(workload: RestoredWorkload, spec: MachineSpec)] = []
        for workload in workloads {
            try await preflight.attempt { [self] in planned.append((workload, try await spec(of: workload))) }
        }
        try await preflight.attempt { [self] in try checkPermissions() }
        try await preflight.attempt { [self] in try checkKernelSharing() }
        try await preflight.attempt { [self] in try await checkBoundary() }

        let needed = Set(planned.flatMap(\.spec.secretNames)).sorted()
        let needs = needed.map { name in archive.manifest.secrets.first { $0.name == name } ?? SecretNeed(name: name) }
        let secrets = try await repositories.missingSecrets(needs, in: "\(tenant)")
        if starts { preflight.add(secrets) } else { notes += secrets.map(\.message) }

        var imports = 0
        try await preflight.attempt {
            let found = try await StackArtifacts(archive: archive).survey(for: workloads.map(\.original.spec))
            imports = found.imports
            notes += found.notes
        }
        try await preflight.attempt { [self] in try await checkQuota(for: planned, imports: imports) }
        if starts { preflight.add(try await lacksOfCapacity(for: planned.filter(\.workload.starts))) }
        try preflight.conclude()
        if !archive.manifest.services.isEmpty {
            notes.append("the replicas of services get their volumes, and new root disks as after an update")
        }
        notes += workloads.flatMap(\.notes)
    }

    /// The request with the size of the root disk that it gets.
    func request(for workload: RestoredWorkload) -> MachineRequest {
        var request = workload.request
        if let size = workload.part.flatMap({ rootDisks[$0] }), size > request.disk ?? .defaultRootDisk {
            request.disk = size
        }
        return request
    }

    /// Its spec, with nothing resolved.
    private func spec(of workload: RestoredWorkload) async throws -> MachineSpec {
        let request = request(for: workload)
        do {
            try Caller.acting.check(request, in: tenant)
            let isHere = workload.service == nil || !request.volumes.isEmpty || !request.shares.isEmpty
            var spec = try await context.validation(on: isHere ? context.settings.node : nil).spec(request)
            for index in spec.volumes.indices where workload.service == nil { spec.volumes[index].volumeID = nil }
            if let service = workload.service {
                try ReplicatedService.check(name: workload.name)
                var settings = ServiceSpec(replicas: 0, current: service.spec.current)
                try ServiceSettings(of: service.spec).apply(to: &settings)
                try spec.checkTemplate(replicas: service.spec.replicas)
            }
            let drivers = try await context.repositories.nodes.get(context.settings.node).status.drivers
            if isHere {
                try context.validation.check(
                    driver: spec.requiredDriver(among: drivers), accel: spec.accel, facts: drivers)
            }
            return spec
        } catch let error as CoveyError { throw error.with(context: "\(workload.reference)") }
    }

    private func obstacleToPorts(of request: MachineRequest) async throws -> CoveyError? {
        var trial = MachineSpec(image: "")
        trial.ports = request.ports.filter { $0.hostPort != 0 }
        trial.clusterPorts = request.clusterPorts.filter { $0.hostPort != 0 }
        guard !trial.hostPorts.isEmpty else { return nil }
        do {
            try Caller.acting.check(creating: trial, in: tenant)
            try await MachineResolution(context).checkFree(trial.ports, cluster: trial.clusterPorts)
            _ = try await context.repositories.machines.plan(
                tenant, name: "\(context.ids.next(VirtualMachine.self))", spec: trial, node: context.settings.node)
            return nil
        } catch let error as CoveyError where error.code == .conflict || error.code == .denied { return error }
    }

    private func checkPermissions() throws(CoveyError) {
        if !networks.isEmpty {
            try Caller.acting.require(Permission(.network, .create), in: tenant, for: "restoring a network")
        }
        if workloads.contains(where: { !$0.request.shares.isEmpty }) {
            try Caller.acting.require(
                Permission(.hostShare, .use), in: tenant, for: "restoring a directory of the host")
        }
        if workloads.contains(where: { $0.service != nil }) {
            try Caller.acting.require(Permission(.service, .create), in: tenant, for: "restoring a service")
        }
        for disk in volumes { try archive.source.check(disk.volume) }
        try names.declaration(archive.manifest.declaration).check()
    }

    private func checkKernelSharing() throws(CoveyError) {
        guard MachineResolution.kernelOwner(in: tenant) == nil else { return }
        let containers = workloads.filter { $0.original.spec.kernelSharing != nil }
        let sharers = containers.filter { container in
            let written = container.request.volumes.filter { !$0.readOnly }.map(\.volume)
            return container.original.spec.kernelSharing?.targets.isEmpty == false
                || containers.contains { other in
                    other.name != container.name && other.request.volumes.contains { written.contains($0.volume) }
                }
        }
        guard let name = sharers.first?.name else { return }
        throw CoveyError(
            .denied, "vm \(name) shares a volume or a namespace with another container, which needs a shared kernel",
            remedy: "run the restore on the host itself, with the permission host-share:use")
    }

    private func checkQuota(for planned: [(workload: RestoredWorkload, spec: MachineSpec)], imports: Int) async throws {
        let repositories = context.repositories
        var machines: [MachineSpec] = []
        var services: Int64 = 0
        for (workload, spec) in planned where !isReplaced(workload.reference) {
            let exists = created.contains(workload.reference)
            guard let service = workload.service else {
                if !exists { machines.append(spec) }
                continue
            }
            if !exists { services += 1 }
            let running = exists ? try await repositories.services.get(tenant, workload.name).spec.replicas : 0
            machines += Array(repeating: spec, count: workload.starts ? max(service.spec.replicas - running, 0) : 0)
        }
        try await repositories.tenants.volumeAllowance(of: tenant).check(
            volumes.map(\.volume).filter { !isReplaced(ResourceReference("volume", $0.name)) }.map(\.size),
            of: machines,
            and: [.services: services, .networks: Int64(networks.count), .images: Int64(imports)])
    }

    private func lacksOfCapacity(for planned: [(workload: RestoredWorkload, spec: MachineSpec)]) async throws
        -> [CoveyError]
    {
        let repositories = context.repositories
        var view = try await repositories.placements.view(from: context.settings.node)
        let freed: [MachineID] = wish.replacement?.machines.map(\.metadata.id) ?? []
        for index in view.members.indices { view.members[index].reservations.removeAll { freed.contains($0.machine) } }
        let isCluster = try await repositories.nodes.isCluster()
        var scheduler = Scheduler(view)
        var lacks: [CoveyError] = []
        for (workload, wanted) in planned where !created.contains(workload.reference) {
            var spec = wanted
            var placement = spec.placement ?? Placement()
            if workload.service == nil || !spec.volumes.isEmpty { placement.nodeID = context.settings.node }
            spec.placement = placement
            spec.wanted = .running
            spec.volumes = []
            for _ in 0..<(workload.service?.spec.replicas ?? 1) {
                var metadata = workload.original.metadata
                metadata.id = context.ids.next(VirtualMachine.self)
                metadata.tenant = "\(tenant)"
                let machine = VirtualMachine(metadata: metadata, spec: spec, status: MachineStatus())
                let demand = try await repositories.placements.demand(of: machine, in: view)
                // A host outside a cluster starts a plain VM without asking the scheduler.
                guard scheduler.schedule(demand) == .wait, isCluster || workload.service != nil else { continue }
                lacks.append(
                    CoveyError(
                        .exhausted, "\(workload.reference) does not fit (\(scheduler.explain(demand).summary))",
                        remedy:
                            "choose another --node; or restore with --no-start, migrate some VMs, and repeat the restore",
                        retryable: false))
                break
            }
        }
        return lacks
    }
}
