internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler

/// Collects all that keeps planned VMs from starting, before anything is stopped or created for them.
struct Preflight {
    let context: ServiceContext
    let tenant: Tenant
    private var problems: [CoveyError] = []
    private var repositories: Repositories { context.repositories }

    init(_ context: ServiceContext, tenant: Tenant) {
        self.context = context
        self.tenant = tenant
    }

    mutating func add(_ found: [CoveyError]) { problems += found }

    /// Adds the refusal of a check, and lets any other failure through.
    mutating func attempt(_ check: () async throws -> Void) async throws {
        do { try await check() } catch let error as CoveyError
            where [.notFound, .conflict, .exhausted, .denied, .invalid, .unsupported].contains(error.code)
        {
            problems.append(error)
        }
    }

    /// Errors: one that names every problem so far.
    func conclude() throws(CoveyError) {
        if let error = CoveyError(listing: problems) { throw error }
    }

    /// Checks a VM's image, kernel, secrets, volumes and networks.
    mutating func checkParts(of spec: MachineSpec) async throws {
        problems += try await repositories.missingParts(of: spec, in: "\(tenant)")
    }

    /// Checks that no VM but its predecessors has its ports, addresses or writable volumes.
    ///
    /// - Parameter node: Nil leaves its published ports to the scheduler.
    mutating func checkClaims(of successor: MachineSpec, after old: [VirtualMachine], on node: NodeID?) async throws {
        let freed = old.map(\.spec)
        var trial = successor
        let heldVolumes = Set(freed.flatMap(\.volumeIDs))
        trial.volumes.removeAll { $0.volumeID.map(heldVolumes.contains) ?? true }
        trial.ports.removeAll { $0.hostPort == 0 || freed.flatMap(\.ports).contains(where: $0.overlaps) }
        trial.clusterPorts.removeAll { freed.flatMap(\.clusterPorts).contains(where: $0.overlaps) }
        let held = freed.flatMap(\.networks)
        for (index, attachment) in trial.networks.enumerated() {
            if held.contains(where: { $0.address == attachment.address }) { trial.networks[index].address = nil }
            if held.contains(where: { $0.address6 == attachment.address6 }) { trial.networks[index].address6 = nil }
            if held.contains(where: { $0.mac == attachment.mac }) { trial.networks[index].mac = nil }
        }
        if trial.claimsAtStart { trial.unclaim(ports: { _ in true }, volumes: { _ in true }) }
        try await attempt { [repositories, tenant, name = "\(context.ids.next(VirtualMachine.self))"] in
            _ = try await repositories.machines.plan(tenant, name: name, spec: trial, node: node)
        }
    }

    /// Errors: ``ErrorCode/exhausted`` if no node can run a VM.
    ///
    /// - Parameters:
    ///   - outgoing: VMs that leave once it runs.
    ///   - freed: VMs that leave before it starts.
    func requireCapacity(
        for successor: VirtualMachine, outgoing: [VirtualMachine], freed: [VirtualMachine], remedy: String
    ) async throws {
        let asked = try await repositories.serviceReplicas.demand(
            of: successor, outgoing: outgoing, freed: freed,
            in: repositories.placements.view(from: context.settings.node))
        var scheduler = Scheduler(asked.view)
        guard scheduler.schedule(asked.demand) == .wait else { return }
        throw CoveyError(
            .exhausted, "no node can run it (\(scheduler.explain(asked.demand).summary))", remedy: remedy,
            retryable: false)
    }
}
