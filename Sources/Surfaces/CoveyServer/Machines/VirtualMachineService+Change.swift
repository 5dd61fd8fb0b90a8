package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore

extension VirtualMachineService {
    package func update(
        request: Covey_V1_UpdateVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        var change = try MachineChange(request)
        guard !change.isEmpty else {
            throw CoveyError(.invalid, "the request changes nothing", remedy: "covey vm set --help lists the settings")
        }
        try Caller.acting.check(change, in: try Tenant(named: request.tenant))
        var machine = try await machine(request.tenant, request.name)
        try machine.checkIsNoReplica()
        // Before the call is forwarded, since an older node would ignore these fields.
        if !change.life.availability.isEmpty { try await context.repositories.nodes.require(.failoverOptions) }
        if change.life.onExpiry != nil { try await context.repositories.nodes.require(.sandboxes) }
        if change.life.idle != nil { try await context.repositories.nodes.require(.sleep) }
        if change.driver != nil { try await context.repositories.nodes.require(.driverChoice) }
        if change.kernel != nil { try await context.repositories.nodes.require(.services) }
        if !change.clusterPorts.isEmpty { try await context.repositories.nodes.require(.clusterPorts) }
        if change.networks?.contains(where: { !$0.aliases.isEmpty }) == true {
            try await context.repositories.nodes.require(.containers)
        }
        try await context.grantSecrets(of: change, in: Tenant(named: request.tenant), dryRun: true)
        try await context.preferNode(of: machine)
        try await context.grantSecrets(of: change, in: Tenant(named: request.tenant), dryRun: request.dryRun)
        let validation = try await context.validation(on: machine.status.node)
        try validation.check(change)
        try validation.checkNetworkIsOwn(of: machine, for: change)
        try validation.check(onExpiry: change.life.onExpiry, shares: machine.spec.shares)
        if let disk = change.disk { try await context.checkResize(of: machine, to: disk) }
        let (resolution, tenant) = (MachineResolution(context), try Tenant(named: request.tenant))
        let asked = change.fingerprint
        change.publish = try await MachineClaims(context: context).choosingFree(change.publish, on: machine.status.node)
        change.life = context.repositories.machines.resolved(change.life)
        if let networks = change.networks { change.networks = try await resolution.networks(networks, tenant: tenant) }
        change.attach = try await resolution.volumes(change.attach, tenant: tenant).map { mount in
            var mount = mount
            mount.anonymous = false
            mount.path = MachineValidation.plain(mount.path)
            return mount
        }
        if let node = machine.status.node {
            try await resolution.checkFree(change.publish, cluster: change.clusterPorts, on: node)
        }
        var expected = request.hasExpectedRevision ? Revision(request.expectedRevision) : nil
        if machine.spec.sleeps, change.needsWake, !request.dryRun {
            expected = try await context.wake(machine, at: expected)
            machine = try await context.repositories.machines.get(machine.metadata.id)
        }
        let (wish, live) = (change, try await live(machine))
        let image = try await imageSize(machine, for: change)
        let drivers = change.driver == nil ? nil : try await drivers(of: machine)
        let kernel: KernelChoice? =
            if let name = change.kernel { try await resolution.kernel(named: name, tenant: tenant) } else { nil }
        @Sendable func plan(_ old: VirtualMachine, _ new: VirtualMachine) -> MachineChangePlan {
            MachineChangePlan(from: old, to: new, image: image, live: live)
        }
        if request.dryRun {
            // What the store would refuse, too, is said field by field.
            var wanted = machine
            try wish.apply(to: &wanted, image: image, volumes: Volumes.limit, kernel: kernel)
            let planned = plan(machine, wanted)
            if planned.refusal != nil { return mutation(wanted, planned) }
        }
        let labels = machine.metadata.labels
        let stacks = try await context.stackRecords(from: labels, to: wish.labels(after: labels), in: tenant)
        let realPaths: [String: String] = try await context.realPaths(of: machine.spec, in: stacks)
        let changed = try await context.repositories.machines.change(
            machine.metadata.id, expected: expected,
            requestID: context.requestID(request.requestID), parameters: asked, dryRun: request.dryRun
        ) { current in
            guard !current.spec.deleting else {
                throw CoveyError(
                    .conflict, "vm \(current.metadata.name) is being deleted",
                    resource: ResourceReference("vm", current.metadata.name))
            }
            let old = current
            try wish.apply(to: &current, image: image, volumes: Volumes.limit, kernel: kernel)
            try validation.check(labels: current.metadata.labels)
            try validation.check(environment: current.spec.environment)
            if wish.life.idle != nil { try current.checkIdle() } else { try current.spec.checkIdle() }
            for stack in stacks { try stack.confine(&current.spec, realPaths: realPaths) }
            if let drivers { try validation.check(newDriverOf: current.spec, facts: drivers) }
            if let refusal = plan(old, current).refusal { throw refusal }
        }
        if !request.dryRun, !machine.spec.networks.isEmpty {
            try await context.waitForNetworking(changed.after.metadata)
        }
        // Only URL rules need something of the guest, which must not be able to delay another policy.
        let needsCA = change.egress != nil && changed.after.spec.egress?.rules.contains { $0.http != nil } == true
        if !request.dryRun, !change.secrets.isEmpty || needsCA {
            try await context.applySecrets(to: changed.after)
        }
        return mutation(changed.after, plan(changed.before, changed.after))
    }

    package func clone(
        request: Covey_V1_CloneVirtualMachineRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let source = try await machine(request.tenant, request.name)
        try Names.check(request.newName, kind: "vm")
        let clone = MachineClone(of: source)
        try await context.checkCopy(clone.spec, in: try Tenant(named: request.tenant))
        if !request.withoutVolumes { try MachineClone.requireNoWritableVolume(of: source) }
        // Whether the source stands still is checked where the copy is made; a repeat comes when it may run again.
        let made = try await context.repositories.machines.create(
            try Tenant(named: request.tenant), name: request.newName,
            labels: source.metadata.copiedLabels.hiddenFromDiscovery,
            spec: clone.spec,
            node: source.boundNode(), requestID: context.requestID(request.requestID),
            kind: .cloneMachine)
        var answer = Covey_V1_VirtualMachineMutation()
        answer.virtualMachine = Covey_V1_VirtualMachine(made.machine)
        answer.operation = Covey_V1_Operation(made.operation)
        answer.left = clone.left
        return answer
    }

    /// Those of the VM's node; none if it has no node.
    private func drivers(of machine: VirtualMachine) async throws -> [DriverFacts] {
        guard let node = machine.status.node else { return [] }
        return try await ifFound { try await context.repositories.nodes.get(node).status.drivers } ?? []
    }

    /// What the driver of a machine changes while it runs.
    private func live(_ machine: VirtualMachine) async throws -> Set<LiveChange> {
        guard !machine.status.phase.holdsNothing else { return [] }
        guard let status = try await ifFound({ try await context.repositories.nodes.get(machine.boundNode()).status })
        else { return [] }
        let driver = machine.status.driver ?? machine.spec.driver ?? status.drivers.first?.driver
        let live: Set<LiveChange> = Set(status.drivers.first { $0.driver == driver }?.live ?? [])
        // A container that has joined a VM gets its disks, with their limit, only as it starts.
        return machine.status.sharedKernel == nil ? live : live.subtracting([.diskLimit])
    }

    /// The size of the image below a disk that is to grow.
    private func imageSize(_ machine: VirtualMachine, for change: MachineChange) async throws -> ByteCount? {
        guard change.disk != nil, let id = machine.spec.imageID else { return nil }
        return try await ifFound { try await context.repositories.images.get(id) }?.status.size
    }

    private func mutation(_ machine: VirtualMachine, _ plan: MachineChangePlan) -> Covey_V1_VirtualMachineMutation {
        var answer = Covey_V1_VirtualMachineMutation()
        answer.virtualMachine = Covey_V1_VirtualMachine(machine)
        answer.changes = plan.fields.map { Covey_V1_FieldChange($0) }
        return answer
    }
}
