internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler
internal import CoveySystem

/// Decides whether a new VM is bound to this node at once, or queued for the placement controller.
struct MachineRouting: Sendable {
    /// How long a create waits for the scheduler before it answers with a pending VM.
    private static let patience = Duration.seconds(2)

    private let context: ServiceContext
    /// The only node that may get the VM; nil if any node of the cluster may.
    private(set) var target: NodeID?
    /// This node, if the scheduler has nothing to decide; otherwise nil.
    let boundAtOnce: NodeID?
    let isCluster: Bool

    /// Errors: ``ErrorCode/notFound`` for an unknown node; ``ErrorCode/invalid`` for a share on another node.
    init(_ context: ServiceContext, _ request: MachineRequest) async throws {
        let (nodes, local, placement) = (context.repositories.nodes, context.settings.node, request.placement)
        self.context = context
        isCluster = try await nodes.isCluster()
        if placement.onPartition == .stop { try await nodes.require(.failover) }
        if placement.maxReplicaAgeMilliseconds != nil { try await nodes.require(.failoverOptions) }
        var named: NodeID?
        if let name = placement.node { named = try await nodes.get(named: name).metadata.id }
        if !request.shares.isEmpty, let name = placement.node, named != local {
            throw CoveyError(
                .invalid, "a directory of this host cannot be shared with a VM on node \(name)",
                remedy: "run the command on node \(name), or copy the files with covey cp")
        }
        target = named ?? (isCluster && request.shares.isEmpty ? nil : local)
        let isUnconstrained = !isCluster && placement.unlessDefault == placement.inherited
        let spec = isUnconstrained ? try await ifFound { try await nodes.get(local).spec } ?? NodeSpec() : nil
        boundAtOnce = spec == NodeSpec() ? local : nil
    }

    /// Chooses the target where the scheduler would not know enough: a container prefers this node, and volumes that a
    /// VM claims at its start are not yet in its demand. Such a target does not keep the VM from moving later.
    mutating func narrow(for spec: MachineSpec, labels: [String: String], in tenant: Tenant) async throws {
        guard target == nil else { return }
        let choice = NodeChoice(context: context, tenant: tenant)
        if let other = spec.kernelSharing?.targets.min() {
            target = try await context.repositories.machines.get(other).status.node
        } else if labels[VirtualMachine.containerLabel] != nil {
            target = try await choice.node(for: spec)
        } else if spec.claimsAtStart {
            target = try await choice.nodeOfVolumes(of: spec)
        }
    }

    /// Stores the target in the spec of a VM that will be queued.
    func pin(_ spec: inout MachineSpec) {
        var placement = spec.placement ?? Placement()
        placement.nodeID = boundAtOnce == nil ? target : nil
        spec.placement = placement.unlessDefault
    }

    /// Errors: ``ErrorCode/conflict`` if the VM's volumes, and the node that it asks for, are not all in one place.
    func checkVolumes(of spec: MachineSpec) async throws {
        guard boundAtOnce == nil else { return }
        let (volumes, nodes) = (context.repositories.volumes, context.repositories.nodes)
        var place = target
        for mount in spec.volumes {
            guard let id = mount.volumeID, let node = try await ifFound({ try await volumes.get(id) })?.status.node
            else { continue }
            if let place, place != node {
                let (there, here) = (try await nodes.name(of: node), try await nodes.name(of: place))
                throw CoveyError(
                    .conflict, "volume \(mount.volume) is on node \(there), but the VM must run on node \(here)",
                    remedy: "a volume stays on the node that created it: use --node \(there), or another volume",
                    resource: ResourceReference("volume", mount.volume))
            }
            place = node
        }
    }

    /// A new VM once the scheduler has placed or postponed it, so that the caller's next command finds it on its node.
    func decided(_ machine: VirtualMachine) async throws -> VirtualMachine {
        do {
            return try await withDeadline(Self.patience, "placing vm \(machine.metadata.name)") { [context] in
                try await context.wait(for: machine) { $0.status.node != nil || $0.status.unscheduled != nil }
            }
        } catch is CoveyError {
            // The VM is stored, and its operation reports what becomes of it.
            return machine
        }
    }
}

extension ServiceContext {
    /// Each node's verdict on a VM that waits, or that is only planned.
    func verdicts(on machine: VirtualMachine) async throws -> [NodeVerdict] {
        let view = try await repositories.placements.view(from: settings.node)
        return Scheduler(view).explain(try await repositories.placements.demand(of: machine, in: view))
    }

    /// Waits until something holds of a VM. Errors: ``ErrorCode/notFound`` if it is deleted first.
    func wait(
        for machine: VirtualMachine, until holds: (VirtualMachine) throws -> Bool
    ) async throws -> VirtualMachine {
        if try holds(machine) { return machine }
        for try await change in repositories.machines.watch(machine.metadata) {
            let now: VirtualMachine?
            switch change {
            case .listed(let listing): now = listing.items.first
            case .updated(let updated): now = updated
            case .removed: now = nil
            case .setAside: continue
            }
            guard let now else { throw CoveyError.notFound("vm", machine.metadata.name) }
            if try holds(now) { return now }
        }
        throw CoveyError(.unavailable, "the watch of vm \(machine.metadata.name) ended")
    }

    /// Validation by the limits of a node, or of the largest nodes (nil).
    func validation(on node: NodeID?) async throws -> MachineValidation {
        if node == settings.node { return validation }
        let hosts = try await repositories.nodes.list().items.filter { node == nil || $0.metadata.id == node }
        guard let cpus = hosts.map(\.status.cpus).max(), let memory = hosts.map(\.status.memory).max() else {
            return validation
        }
        return MachineValidation(defaults: live.defaults, limits: MachineLimits(cpus: cpus, memory: memory))
    }
}
