internal import CoveyModel
internal import CoveyRepositories
internal import CoveyTelemetry

/// The metrics that are read from the store at a scrape. Every node reports the same, so they outlive any one node.
struct ClusterMetrics {
    let context: ServiceContext
    private var repositories: Repositories { context.repositories }

    func collect(_ machines: [VirtualMachine]) async throws -> [MetricFamily] {
        var queue = MetricFamily("covey_scheduler_queue_length", .gauge, "VMs that wait for a node or for capacity.")
        queue.add(try await repositories.placements.queueLength())
        let families = try await [queue] + nodes() + workloads(machines) + pools() + services()
        return families + backups(machines) + (try await volumes(machines)) + (try await stacks())
    }

    private func nodes() async throws -> [MetricFamily] {
        let members = try await repositories.placements.view(from: context.settings.node).members
        let gauges: [(String, String, (ClusterView.Member) -> Int64?)] = [
            ("up", "Whether the node sends heartbeats.", { $0.isPresent ? 1 : 0 }),
            ("voter", "Whether the node runs a voting etcd member.", { $0.node.status.voter ? 1 : 0 }),
            ("cordoned", "Whether an operator keeps new VMs off the node.", { $0.node.spec.cordoned ? 1 : 0 }),
            (
                "under_pressure",
                "Whether the node takes no new VMs because of its disk, its memory or failing starts.",
                { member in
                    member.node.status.conditions.contains { $0.type == .schedulable && $0.state == .no }
                        ? 1 : 0
                }
            ),
            ("cpus", "The node's CPUs.", { Int64($0.node.status.cpus) }),
            ("memory_bytes", "The node's memory.", { $0.node.status.memory.bytes }),
            ("disk_bytes", "The size of the node's file system for VMs.", { $0.node.status.disk?.bytes }),
            ("reserved_cpus", "The CPUs of the node's VMs.", { Int64($0.reserved.cpus) }),
            ("reserved_memory_bytes", "The memory of the node's VMs.", { $0.reserved.memory.bytes }),
            ("reserved_disk_bytes", "The disks of the node's VMs.", { $0.reserved.disk.bytes }),
        ]
        return gauges.map { name, help, read in
            members.reduce(into: MetricFamily("covey_node_\(name)", .gauge, help)) { family, member in
                if let value = read(member) { family.add(value, ["node": member.node.metadata.name]) }
            }
        }
    }

    private func workloads(_ machines: [VirtualMachine]) async throws -> [MetricFamily] {
        var vms = MetricFamily("covey_vms", .gauge, "VMs by phase.")
        var tasks = MetricFamily("covey_tasks", .gauge, "Tasks that are queued or have a VM.")
        var limits = MetricFamily("covey_quota_limit", .gauge, "A tenant's limits. Sizes are bytes.")
        var usage = MetricFamily("covey_quota_usage", .gauge, "What counts against those limits.")
        var unprotected = MetricFamily("covey_vm_unprotected", .gauge, "Whether an HA VM could not fail over now.")
        let shown = try await context.shown(machines)
        for machine in shown where machine.spec.isHighlyAvailable {
            unprotected.add(
                machine.whyUnprotected == nil ? 0 : 1, ["tenant": machine.metadata.tenant, "vm": machine.metadata.name])
        }
        let phases = Dictionary(grouping: shown, by: \.metadata.tenant)
            .mapValues { $0.map(\.status.phase) }
        let counts = try await repositories.tasks.counts()
        for tenant in try await repositories.tenants.list() {
            let name = "\(tenant)"
            for phase in MachinePhase.allCases {
                vms.add(phases[name]?.count { $0 == phase } ?? 0, ["tenant": name, "phase": phase.rawValue])
            }
            tasks.add(counts[name]?.queued ?? 0, ["tenant": name, "phase": "queued"])
            tasks.add(counts[name]?.running ?? 0, ["tenant": name, "phase": "running"])
            guard try await !repositories.tenants.quota(of: name).values.isEmpty,
                let account = try await ifFound({ try await repositories.tenants.get(tenant) })
            else { continue }
            for item in QuotaItem.allCases where item.isCounted {
                guard let limit = account.spec.quota[item] else { continue }
                limits.add(limit, ["tenant": name, "item": item.rawValue])
                usage.add(account.status.usage[item] ?? 0, ["tenant": name, "item": item.rawValue])
            }
        }
        return [vms, unprotected, tasks, limits, usage]
    }

    private func backups(_ machines: [VirtualMachine]) -> [MetricFamily] {
        var failed = MetricFamily(
            "covey_backup_failed", .gauge, "Whether the VM's last backup failed or is incomplete.")
        var overdue = MetricFamily(
            "covey_backup_overdue", .gauge, "Whether the VM's schedule has made no backup for two intervals.")
        var taken = MetricFamily(
            "covey_backup_last_success_timestamp_seconds", .gauge, "The instant that the VM's newest backup shows.")
        for machine in machines where machine.spec.backups != nil || machine.status.backup != nil {
            let labels: KeyValuePairs = ["tenant": machine.metadata.tenant, "vm": machine.metadata.name]
            failed.add(machine.status.backup?.problem == nil ? 0 : 1, labels)
            overdue.add(machine.isBackupOverdue(at: repositories.now()) ? 1 : 0, labels)
            if let instant = machine.status.backup?.takenAt { taken.add(instant.milliseconds / 1000, labels) }
        }
        return [failed, overdue, taken]
    }

    private func stacks() async throws -> [MetricFamily] {
        let stacks: [(members: StackMembers, record: StackRecord)] = try await context.recordedStacks()
        let gauges: [(name: String, kind: StackTrouble.Kind, help: String)] = [
            ("incomplete", .incomplete, "Whether the stack lacks a member or a volume."),
            ("backup_failed", .backupFailed, "Whether the stack's last backup failed or is incomplete."),
            ("backup_overdue", .backupOverdue, "Whether the stack's schedule has made no backup for two intervals."),
            ("drill_failed", .drillFailed, "Whether the stack's last drill failed."),
            ("drill_overdue", .drillOverdue, "Whether no drill of the stack has passed for two intervals."),
        ]
        return gauges.map { name, kind, help in
            var family: MetricFamily = MetricFamily("covey_stack_\(name)", .gauge, help)
            for (members, record) in stacks {
                let isTrue: Bool = record.troubles(among: members, at: repositories.now()).contains { $0.kind == kind }
                guard isTrue || record.hasBackups else { continue }
                family.add(isTrue ? 1 : 0, ["tenant": record.metadata.tenant, "stack": members.name])
            }
            return family
        }
    }

    private func volumes(_ machines: [VirtualMachine]) async throws -> [MetricFamily] {
        var overdue = MetricFamily(
            "covey_volume_backup_overdue", .gauge,
            "Whether a volume with a schedule has had unsaved writes for two intervals, and no VM backs it up.")
        var unprotected = MetricFamily(
            "covey_volume_unprotected", .gauge,
            "Whether a volume that was replicated has no current replica, and no VM makes one.")
        for volume in try await repositories.volumes.list().items {
            let labels: KeyValuePairs = ["tenant": volume.metadata.tenant, "volume": volume.metadata.name]
            if volume.status.backups != nil {
                overdue.add(volume.isBackupOverdue(at: repositories.now(), among: machines) ? 1 : 0, labels)
            }
            if volume.status.replication != nil {
                unprotected.add(volume.whyUnreplicated(among: machines) == nil ? 0 : 1, labels)
            }
        }
        return [overdue, unprotected]
    }

    private func services() async throws -> [MetricFamily] {
        let services = try await repositories.services.list().items
        let gauges: [(String, String, (ReplicatedService) -> Int)] = [
            ("desired_replicas", "The service's count.", \.spec.replicas),
            ("ready_replicas", "The replicas that take connections.", \.status.ready),
            ("updated_replicas", "Those of them that run the current version.", \.status.updated),
            ("rolled_back", "Whether the last update has failed.", { $0.spec.failure == nil ? 0 : 1 }),
        ]
        return gauges.map { name, help, read in
            services.reduce(into: MetricFamily("covey_service_\(name)", .gauge, help)) { family, service in
                family.add(read(service), ["tenant": service.metadata.tenant, "service": service.metadata.name])
            }
        }
    }

    private func pools() async throws -> [MetricFamily] {
        let pools = try await repositories.pools.list().items
        let metrics: [(String, MetricFamily.Kind, String, (Pool) -> Int64)] = [
            ("desired_vms", .gauge, "The pool's size.", { Int64($0.spec.size) }),
            ("ready_vms", .gauge, "The pool's VMs that can be claimed.", { Int64($0.status.ready) }),
            ("hits_total", .counter, "Claims that got a pre-warmed VM.", { $0.status.hits }),
            ("waits_total", .counter, "Claims that found the pool empty.", { $0.status.waits }),
        ]
        return metrics.map { name, kind, help, read in
            pools.reduce(into: MetricFamily("covey_pool_\(name)", kind, help)) { family, pool in
                family.add(read(pool), ["tenant": pool.metadata.tenant, "pool": pool.metadata.name])
            }
        }
    }
}
