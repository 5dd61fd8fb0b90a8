/// A feature that stays off until every node of a cluster has it. Nodes report these names.
package enum ClusterFeature: String, CaseIterable, Sendable {
    case caRotation = "ca-rotation"
    case failover
    case migration
    case liveMigration = "live-migration"
    case quotas
    case clusterPorts = "cluster-ports"
    case access
    case tasks
    case inventory
    /// Changing the failover options of an existing VM, and limiting the age of a replica.
    case failoverOptions = "failover-options"
    /// The VM options that containers need, and pushing images.
    case containers
    /// Expiry actions, options of execs and forks, and the built-in Debian images.
    case sandboxes
    /// Sending a replica from the node that has it to another.
    case replicaMoves = "replica-moves"
    /// Backup stores, schedules and operations.
    case backups
    /// Snapshots that contain volumes or are of paused VMs, and the export and import of volumes.
    case volumeSnapshots = "volume-snapshots"
    /// `--driver auto`, changing a VM's driver, and the checksum of sparse saved memory.
    case driverChoice = "driver-choice"
    /// Shared kernels, bind mounts, and a VM's own groups, resolver and access to its host.
    case sharedKernels = "shared-kernels"
    /// Secrets, header rules, and egress rules for HTTP methods and paths.
    case secrets
    /// Services, and changing a VM's kernel.
    case services
    /// Replicas of volumes that no VM replicates, and the backup schedules of services.
    case volumeProtection = "volume-protection"
    /// The records and backups of stacks, and restoring volumes in the place of others.
    case stackBackups = "stack-backups"
    /// Volumes that are mounted in part, or at several paths.
    case volumeViews = "volume-views"
    /// A CA of the egress proxy for each tenant.
    case tenantCAs = "tenant-cas"
    /// Egress policies that deny some addresses and allow the others.
    case egressExceptions = "egress-exceptions"
    /// VMs that are suspended while they are idle, and woken by a connection.
    case sleep
    /// Forking and removing stacks.
    case stackForks = "stack-forks"
    /// Protecting volumes against deletion.
    case protectedVolumes = "protected-volumes"
    /// Host directories in backups, daily and weekly retention, the lineage of series, and drills.
    case completeBackups = "complete-backups"
    /// A container's capabilities, devices and other limits within its VM, and volumes that are not seeded.
    case confinement

    /// What this version reports.
    package static let supported = allCases.map(\.rawValue)

    /// Silent nodes count, since they may return. Errors: ``ErrorCode/unsupported``.
    package func require(on nodes: [Node]) throws(CoveyError) {
        let behind = nodes.filter { !$0.status.features.contains(rawValue) }.map(\.metadata.name).sorted()
        guard !behind.isEmpty else { return }
        throw CoveyError(
            .unsupported,
            "the feature \(rawValue) is off until every node has it; not upgraded: \(behind.joined(separator: ", "))",
            remedy: "upgrade Covey there, or remove the node with covey node rm")
    }

    /// Refuses a node that lacks a feature that may be in use. Errors: ``ErrorCode/unsupported``.
    package static func admit(_ node: Node, to members: [Node]) throws(CoveyError) {
        let missing = (members.first?.status.features ?? []).filter { feature in
            !node.status.features.contains(feature) && members.allSatisfy { $0.status.features.contains(feature) }
        }
        guard !missing.isEmpty else { return }
        throw CoveyError(
            .unsupported, "this host's version lacks features of the cluster: \(missing.joined(separator: ", "))",
            remedy: "upgrade Covey here first")
    }
}
