internal import CoveyAPI
internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
internal import CoveyScheduler

/// Checks the calls of a stack's plan as if those before each of them had been made. It changes nothing.
struct StackPreflight {
    /// Twice the names that a stack can declare, since a plan also removes and has networks.
    private static let mostCalls = 2000

    let tenant: Tenant
    /// Whether a VM needs the default kernel, and there is none yet.
    private(set) var lacksKernel = false
    private let context: ServiceContext
    private var problems: [CoveyError] = []
    private var networks: [String: NetworkSpec] = [:]
    private var plannedNetworks: Set<String> = []
    private var plannedVolumes: Set<String> = []
    private var amounts: Amounts = [:]
    private var added: [MachineSpec] = []
    private var removed: [MachineSpec] = []
    /// The VMs that the scheduler will be asked for.
    private var queued: [VirtualMachine] = []
    /// The VMs that are deleted or shrunk before.
    private var freed: Set<MachineID> = []
    /// The new specs of the VMs whose placement rules stay.
    private var resized: [MachineID: MachineSpec] = [:]
    private var freedNames: Set<String> = []
    private var repositories: Repositories { context.repositories }

    init(_ context: ServiceContext, tenant: Tenant) {
        self.context = context
        self.tenant = tenant
    }

    /// Errors: one that names every problem.
    mutating func check(_ request: Covey_V1_CheckStackRequest) async throws {
        let counts = [
            request.networks.count, request.networkChanges.count, request.volumes.count, request.volumeChanges.count,
            request.vms.count, request.services.count, request.changed.count,
        ]
        guard counts.reduce(0, +) <= Self.mostCalls else {
            throw CoveyError(.invalid, "a plan can have at most \(Self.mostCalls) steps", remedy: "split the stack")
        }
        plannedNetworks = Set(request.networks.map(\.name))
        plannedVolumes = Set(request.volumes.map(\.name))
        for kind in [Permission.Kind.vm, .service, .network] where request.deletedKinds.contains(kind.rawValue) {
            try require(kind, .delete)
        }
        for call in request.networks { try await attempt("network \(call.name)") { try await $0.add(call) } }
        for call in request.networkChanges { try await attempt("network \(call.name)") { try await $0.add(call) } }
        for call in request.volumes { try await attempt("volume \(call.name)") { try await $0.add(call) } }
        for call in request.volumeChanges { try await attempt("volume \(call.name)") { try await $0.add(call) } }
        for workload in request.changed { try await add(workload) }
        for call in request.vms { try await attempt("machine \(call.name)") { try await $0.add(call) } }
        for call in request.services { try await attempt("service \(call.name)") { try await $0.add(call) } }
        if let error = CoveyError(listing: problems) { throw error }
        try await repositories.tenants.checkRoom(for: added, replacing: removed, and: amounts, in: tenant)
        try await checkGrowth()
        try await checkCapacity()
    }

    private mutating func attempt(_ what: String, _ check: (inout Self) async throws -> Void) async throws {
        do { try await check(&self) } catch let error as CoveyError
            where [.notFound, .conflict, .exhausted, .denied, .invalid, .unsupported].contains(error.code)
        {
            guard error.code == .notFound, error.resource == ResourceReference("kernel", KernelChoice.defaultName),
                Caller.acting.may(Permission(.kernel, .create), in: tenant)
            else { return problems.append(error.with(context: what)) }
            lacksKernel = true
        }
    }

    private func require(_ kind: Permission.Kind, _ verb: Permission.Verb) throws {
        try Caller.acting.require(Permission(kind, verb), in: tenant, for: "the plan")
    }

    private mutating func add(_ call: Covey_V1_CreateNetworkRequest) async throws {
        try require(.network, .create)
        let wish = try NetworkRequest(call)
        let facts = try await NetworkService(context: context).check(wish, in: tenant)
        networks[wish.name] = try await repositories.networks.plan(
            tenant, wish, after: networks, avoiding: facts.routed, from: facts.pool)
        amounts.add([.networks: 1])
    }

    private mutating func add(_ call: Covey_V1_UpdateNetworkRequest) async throws {
        try require(.network, .change)
        let change = try NetworkChange(call)
        try Caller.acting.check(change, in: tenant)
        try await context.checkSupported(change.egress)
        var spec = try await repositories.networks.named(call.name, tenant).spec
        change.apply(to: &spec)
        try spec.check()
    }

    private mutating func add(_ call: Covey_V1_CreateVolumeRequest) async throws {
        try require(.volume, .create)
        try Names.check(call.name, kind: "volume")
        try context.validation.check(volumeLabels: call.labels)
        amounts.add([.volumes: 1, .disk: try context.validation.volumeSize(ByteCount(call.sizeBytes)).bytes])
    }

    private mutating func add(_ call: Covey_V1_ResizeVolumeRequest) async throws {
        try require(.volume, .change)
        let size = try context.validation.volumeSize(ByteCount(call.sizeBytes))
        amounts.add([.disk: size.bytes - (try await repositories.volumes.named(call.name, tenant).spec.size.bytes)])
    }

    private mutating func add(_ workload: Covey_V1_ChangedWorkload) async throws {
        let present: [VirtualMachine]
        if workload.isService {
            try require(.service, .read)
            let service = try await repositories.services.get(tenant, workload.name)
            present = try await repositories.serviceReplicas.list(of: service.metadata.id)
            removed += Array(repeating: service.spec.current.machine, count: service.spec.replicas)
        } else {
            present = [try await repositories.machines.get(tenant, workload.name)]
            removed += present.map(\.spec)
        }
        if !workload.hasSpec { freedNames.insert(workload.name) }
        let count = Int(min(max(workload.count, 0), Int64(ServiceSpec.mostReplicas)))
        let specs = workload.hasSpec ? Array(repeating: try MachineSpec(workload.spec), count: count) : []
        // The client may have made them up, and sums of them must not overflow.
        if let spec = specs.first { try context.validation.check(sizeOf: spec) }
        added += specs
        if !workload.isService, let machine = present.first, let spec = specs.first,
            spec.placement == machine.spec.placement
        {
            resized[machine.metadata.id] = spec
        }
        for (index, machine) in present.enumerated() {
            let keepsRoom =
                index < specs.count && specs[index].memory >= machine.spec.memory
                && specs[index].cpus >= machine.spec.cpus
                && specs[index].placement == machine.spec.placement
            if !keepsRoom { freed.insert(machine.metadata.id) }
        }
    }

    private mutating func add(_ call: Covey_V1_CreateVirtualMachineRequest) async throws {
        try require(.vm, .create)
        let wish = try MachineRequest(call)
        try Caller.acting.check(wish, in: tenant)
        var routing = try await MachineRouting(context, wish)
        let whole = try await checkWhole(wish, on: routing.target)
        let resolution = MachineResolution(context, dryRun: true)
        var spec = try await resolution.resolve(existing(wish), routing, tenant: tenant, requestID: "")
        spec.ports = whole.ports
        spec.clusterPorts = whole.clusterPorts
        let checksPorts = routing.target == context.settings.node && !spec.claimsAtStart
        if spec.networks.isEmpty {
            try await resolution.checkFree(
                checksPorts ? spec.ports.filter { $0.hostPort != 0 } : [], cluster: spec.clusterPorts)
        }
        try await routing.narrow(for: spec, labels: wish.labels, in: tenant)
        routing.pin(&spec)
        try await routing.checkVolumes(of: spec)
        spec = try await MachineClaims(context: context).settled(spec, in: tenant, on: routing.target, dryRun: true)
        let planned = try await repositories.machines.plan(
            tenant, name: call.name, labels: wish.labels, spec: spec, node: routing.boundAtOnce, ttl: wish.ttl)
        added.append(spec)
        if routing.boundAtOnce == nil { queued.append(planned) }
    }

    private mutating func add(_ call: Covey_V1_CreateServiceRequest) async throws {
        try require(.service, .create)
        try require(.vm, .create)
        let wish = try MachineRequest(template: call.vm)
        if !freedNames.contains(call.name) { try await repositories.services.checkFree(call.name, in: tenant) }
        try await repositories.nodes.require(.services)
        try Caller.acting.check(wish, in: tenant)
        let routing = try await MachineRouting(context, wish)
        let whole = try await checkWhole(wish, on: routing.target)
        var template = try await TemplateResolution(context: context, tenant: tenant, requestID: "", dryRun: true)
            .resolve(existing(wish))
        template.ports = whole.ports
        template.clusterPorts = whole.clusterPorts
        let metadata = Metadata(
            id: context.ids.next(ReplicatedService.self), name: call.name, tenant: "\(tenant)", labels: wish.labels,
            createdAt: repositories.now())
        var service = ReplicatedService(
            metadata: metadata, spec: ServiceSpec(replicas: 1, current: ServiceVersion(number: 1, machine: template)),
            status: ServiceStatus())
        try ServiceSettings(call.settings).apply(to: &service.spec)
        var unresolved = template
        unresolved.networks = whole.networks
        try unresolved.checkTemplate(replicas: service.spec.replicas)
        // A network that is created with its first VM has no id yet.
        service.spec.current.machine.networks.removeAll { $0.networkID == nil }
        try await ServiceAdmission(context: context, tenant: tenant).check(service, after: nil, checksQuota: false)
        amounts.add([.services: 1])
        added += Array(repeating: template, count: service.spec.replicas)
        guard routing.boundAtOnce == nil else { return }
        for slot in 0..<service.spec.replicas {
            queued.append(try await repositories.serviceReplicas.survey(service, slot: slot + 1).0)
        }
    }

    /// Checks what needs neither the image nor the kernel. Returns the spec without any name resolved.
    private func checkWhole(_ wish: MachineRequest, on node: NodeID?) async throws -> MachineSpec {
        let spec = try await context.validation(on: node).spec(wish)
        _ = try await MachineResolution(context, dryRun: true).networks(existing(wish), tenant: tenant)
        for attachment in spec.networks {
            guard let block = networks[attachment.network]?.block, let address = attachment.address,
                !block.contains(.v4(address))
            else { continue }
            throw CoveyError(
                .invalid, "the address \(address) is not in network \(attachment.network) (\(block))",
                remedy: "declare the network's block, and an address in it")
        }
        return spec
    }

    /// A request without the networks and volumes that the plan has yet to create.
    private func existing(_ wish: MachineRequest) -> MachineRequest {
        var request = wish
        request.volumes.removeAll { plannedVolumes.contains($0.volume) }
        request.networks?.removeAll { plannedNetworks.contains($0.network) }
        guard request.networks == [] else { return request }
        request.ports = []
        request.clusterPorts = []
        request.runtime?.extraHosts = []
        return request
    }

    /// Errors: ``ErrorCode/exhausted`` if a node lacks room for its VMs that grow, even with what the plan frees.
    private func checkGrowth() async throws {
        guard !resized.isEmpty else { return }
        let view = try await repositories.placements.view(from: context.settings.node)
        for member in view.members {
            var free: Resources = member.node.capacity - member.reserved
            var increase: Resources = .zero
            for held in member.reservations {
                guard let spec = resized[held.machine] else {
                    if freed.contains(held.machine) { free += held.resources }
                    continue
                }
                let needed: Resources = Resources(spec, isRunning: held.isRunning)
                // A replacement may go to another node, or preempt a VM.
                let fitsElsewhere: Bool = view.members.contains { other in
                    other.node.metadata.id != member.node.metadata.id
                        && needed.fits(in: other.node.capacity - other.reserved)
                }
                let mayMove: Bool = spec.placement?.nodeID == nil && fitsElsewhere
                let mayPreempt: Bool = member.reservations.contains { $0.priority < held.priority }
                let mayGoAround: Bool = (mayMove || mayPreempt) && !needed.fits(in: held.resources)
                if !mayGoAround { increase += needed - held.resources }
            }
            guard let shortage = increase.shortage(in: free) else { continue }
            throw CoveyError(
                .exhausted, "node \(member.node.metadata.name) has \(shortage)",
                remedy: "add capacity, or ask for less", retryable: false)
        }
    }

    /// Errors: ``ErrorCode/exhausted`` if the nodes cannot run all new VMs.
    private func checkCapacity() async throws {
        guard !queued.isEmpty else { return }
        var view = try await repositories.placements.view(from: context.settings.node)
        for index in view.members.indices { view.members[index].reservations.removeAll { freed.contains($0.machine) } }
        var scheduler = Scheduler(view)
        for machine in queued {
            let demand = try await repositories.placements.demand(of: machine, in: view)
            guard scheduler.schedule(demand) == .wait else { continue }
            throw CoveyError(
                .exhausted, "no node can run vm \(machine.metadata.name) (\(scheduler.explain(demand).summary))",
                remedy: "add capacity, or ask for less", retryable: false)
        }
    }
}
