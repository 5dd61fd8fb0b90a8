internal import CoveyModel
internal import CoveyRepositories

/// What the fork of a stack creates, checked before anything is.
struct StackForkPlan: Sendable {
    let context: ServiceContext
    let tenant: Tenant
    let options: StackForkOptions
    let original: StackMembers
    /// The original's; nil if it has never needed one.
    let record: StackRecord?
    let names: StackNames
    /// Those that run first, and each after the VMs whose namespaces it joins.
    private(set) var members: [ForkedMember] = []
    private(set) var boundary: StackBoundary
    private var notes: [String] = []

    private var repositories: Repositories { context.repositories }

    /// Errors: all that is in the way.
    init(_ original: StackMembers, _ options: StackForkOptions, in tenant: Tenant, _ context: ServiceContext)
        async throws
    {
        self.context = context
        self.tenant = tenant
        self.options = options
        self.original = original
        record = try await context.repositories.stacks.record(tenant, original.name)
        names = StackNames(of: original.name, services: original.services, as: options.name)
        boundary = record?.spec.fork?.boundary ?? StackBoundary()
        boundary.add(original)
        try await checkOriginal()
        try await repositories.stacks.checkUnused(options.name, in: tenant)
        try await planMembers()
        try await check()
    }

    var report: StackForkReport {
        var report = StackForkReport(name: options.name)
        report.members = members.map(\.report).sorted { $0.name < $1.name }
        report.notes = notes + members.flatMap(\.notes)
        return report
    }

    func request(copying network: Network) -> NetworkRequest {
        let spec = network.spec
        var request = NetworkRequest(
            name: names.name(network.metadata.name), labels: names.labels(ofPart: network.metadata.labels),
            block6: spec.block6 == nil ? .none : .auto, mtu: spec.mtu,
            egress: options.egress(copying: spec.egress))
        request.formerBlocks = spec.formerBlocks + [spec.block, spec.block6].compactMap(\.self)
        return request
    }

    private func checkOriginal() async throws {
        guard let record else { return }
        try record.requireSettled()
        guard record.spec.restore == nil else {
            throw CoveyError(.conflict, "the restore of stack \(original.name) is unfinished", remedy: "repeat it")
        }
        if let name = try await repositories.successors.names(in: record).min() {
            throw CoveyError(
                .conflict, "vm \(name) is being replaced", remedy: "try again when that has finished", retryable: true)
        }
    }

    private mutating func planMembers() async throws {
        let replicas = original.replicas.filter { !$0.spec.deleting && $0.spec.service?.departure == nil }
        let machines = (original.machines + replicas).sorted { $0.metadata.id < $1.metadata.id }
        var proxied: Set<String> = []
        for name in Set(machines.flatMap(\.spec.secretNames)) {
            let secret = try await ifFound { [repositories, tenant] in try await repositories.secrets.get(tenant, name)
            }
            if secret?.spec.hosts.isEmpty != true { proxied.insert(name) }
        }
        let declaration = record?.spec.declaration ?? StackDeclaration()
        for machine in machines {
            var member = ForkedMember(of: machine, names, options, proxied: proxied)
            if member.keepsMemory { member.obstacle = try await obstacleToMemory(of: machine) }
            let needed = declaration.dependencies(of: machine, among: machines)
            member.after = machines.filter { needed.contains($0.spec.service?.name ?? $0.metadata.name) }
                .map { names.name($0.metadata.name) }.filter { $0 != member.name }
            members.append(member)
        }
        // Those that run must get the volumes that they share with stopped containers.
        let joined = Set(machines.flatMap { $0.spec.kernelSharing?.targets ?? [] })
        func isEarly(_ member: ForkedMember) -> Bool { member.starts || joined.contains(member.original.metadata.id) }
        members = members.filter(isEarly) + members.filter { !isEarly($0) }
        if let note = options.noteOnEgress, !original.networks.isEmpty { notes.append(note) }
        let hasBackups = record?.spec.backups != nil || original.specs.contains { $0.backups != nil }
        if hasBackups, !options.keeps.contains(.backups) {
            notes.append("the copy is not backed up; --keep backups grants it")
        }
        for network in original.networks where !network.spec.isolated || network.spec.reachesHost {
            notes.append("network \(names.name(network.metadata.name)) reaches neither the host nor other networks")
        }
    }

    private func obstacleToMemory(of machine: VirtualMachine) async throws -> String? {
        guard let node = machine.status.node else { return "it is not running yet" }
        if let obstacle = machine.obstacleToStackFork(drivers: try await context.forkingDrivers(machine)) {
            return obstacle
        }
        // Another node decides when it copies the VM.
        guard node == context.settings.node else { return nil }
        return try await context.bounded("examining vm \(machine.metadata.name)") {
            try await $0.obstacleToStackFork(on: node, machine)
        }
    }

    private mutating func check() async throws {
        var preflight = Preflight(context, tenant: tenant)
        let present = try await repositories.nodes.present().union([context.settings.node])
        for index in members.indices {
            try await preflight.attempt { try await checkMember(at: index, present: present) }
        }
        for volume in original.volumes {
            try await preflight.attempt { [self] in try await check(volume, present: present) }
        }
        let networks = try await repositories.networks.list(tenant).items.map(\.metadata.name)
        for request in original.networks.map(request(copying:)) {
            try await preflight.attempt { try Self.check(request, among: networks) }
        }
        let used = Set(members.flatMap(\.original.spec.shares).map(\.hostPath))
        for old in options.directories.keys.sorted() where !used.contains(where: { "\($0)/".hasPrefix("\(old)/") }) {
            preflight.add([CoveyError(.invalid, "no member of stack \(original.name) mounts \(old)", remedy: "omit it")]
            )
        }
        try await preflight.attempt { [self] in
            try await context.checkSupported(options.egress)
            if options.keeps.contains(.backups) {
                for verb in [Permission.Verb.create, .delete] {
                    try Caller.acting.require(Permission(.backup, verb), in: tenant, for: "--keep backups")
                }
            }
            try await repositories.tenants.volumeAllowance(of: tenant).check(
                original.volumes.map(\.spec.size), of: members.map(\.spec),
                and: [.networks: Int64(original.networks.count)])
        }
        try preflight.conclude()
    }

    private mutating func checkMember(at index: Int, present: Set<NodeID>) async throws {
        let member = members[index]
        let old = member.original
        do {
            try Names.check(member.name, kind: "vm")
            let isTaken =
                try await ifFound { [repositories, tenant] in
                    try await repositories.machines.get(tenant, member.name)
                }?.metadata.name == member.name
            guard !isTaken, members.count(where: { $0.name == member.name }) == 1 else {
                throw CoveyError(.conflict, "that name is taken", remedy: "choose another name for the copy")
            }
            guard old.status.node.map(present.contains) ?? !old.hasOwnDisk else { throw Self.unreachable }
            // A directory that the caller has named is served with the caller's rights.
            for (place, share) in member.spec.shares.enumerated()
            where share.hostPath != old.spec.shares[place].hostPath {
                members[index].spec.shares[place] = try MachineResolution(context).shares([share])[0]
                members[index].spec.shares[place].tag = share.tag
            }
            var trial = MachineSpec(image: "")
            trial.shares = members[index].spec.shares
            let realPaths: [String: String] = try await context.realPaths(of: trial, against: [boundary])
            if let crossing = boundary.crossing(by: trial, realPaths: realPaths) {
                throw CoveyError(
                    .invalid, "it would have \(crossing)", remedy: "give the copy another directory: --dir OLD=NEW")
            }
            try member.spec.checkIdle()
            if member.spec.idle != nil { try old.checkOwnKernel(for: "--idle") }
            var spec = member.spec
            spec.clusterPorts = []
            try Caller.acting.check(creating: spec, in: tenant)
            try await context.grantSecrets(of: spec, in: tenant, dryRun: options.dryRun)
        } catch let error as CoveyError { throw error.with(context: "vm \(member.name)") }
    }

    private func check(_ volume: Volume, present: Set<NodeID>) async throws {
        try Caller.acting.require(Permission(.volume, .create), in: tenant, for: "copying the stack's volumes")
        try await repositories.volumes.checkFree(tenant, names.volume(volume.metadata.name))
        guard volume.status.state == .ready, volume.status.node.map(present.contains) == true else {
            throw Self.unreachable.with(context: "volume \(volume.metadata.name)")
        }
    }

    private static func check(_ request: NetworkRequest, among existing: [String]) throws(CoveyError) {
        try Names.check(request.name, kind: "network")
        guard !existing.contains(request.name) else {
            throw CoveyError(
                .conflict, "network \(request.name) already exists", remedy: "choose another name for the copy")
        }
        // Each generation has one IPv4 block.
        guard request.formerBlocks.count(where: { $0.length <= 32 }) <= mostGenerations else {
            throw CoveyError(
                .exhausted, "a copy can descend from at most \(mostGenerations) stacks", remedy: "fork an earlier one")
        }
    }

    private static let mostGenerations = 8
    private static let unreachable = CoveyError(
        .conflict, "it is not ready, or its node sends no heartbeats", remedy: "see covey cluster status, and try again"
    )
}
