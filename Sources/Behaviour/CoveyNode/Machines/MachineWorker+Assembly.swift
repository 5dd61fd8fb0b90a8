internal import CoveyRepositories

extension MachineWorker {
    /// Wires up a worker. This is the only place that knows every hook and job.
    init(_ vm: MachineContext, services: NodeServices, extraHooks: [any MachineHook]) {
        let (host, drivers, layers) = (services.host, services.drivers, services.layers)
        let (templates, files, channels) = (services.templates, services.snapshotFiles, services.channels)
        let (networks, volumes) = (services.networks, services.volumeDisks)
        let saved = SavedMemory(vm: vm, drivers: drivers, templates: templates, snapshots: files)
        let operations = OperationsHook(vm, snapshots: files)
        let schedule = SnapshotScheduleHook(vm)
        let templateStart = TemplateStart(vm, templates: services.bootTemplates)
        let expiry = ExpiryHook(vm)
        let pause = PauseHook(vm, operations: operations)
        let boot = HostBootHook(vm: vm)
        let shares = services.shares
        let clone = CloneJob(vm: vm, cloner: services.cloner, operations: operations)
        let merge = MergeJob(vm, layers: layers)
        let snapshots = SnapshotRecorder(
            vm: vm, saved: saved, files: files, layers: layers, merge: merge, schedule: schedule)
        let fork = ForkJob(
            vm, saved: saved, templates: templates, files: files, snapshots: snapshots,
            copies: ForkCopies(vm: vm, machines: services.machines))
        let rollback = SaveRollback(
            vm: vm, saved: saved, templates: templates, snapshots: snapshots, operations: operations)
        let suspend = SuspendJob(vm: vm, saved: saved, rollback: rollback)
        let capture = CaptureJob(
            vm, saved: saved, templates: templates, files: files, layers: layers, rollback: rollback, fork: fork,
            volumes: ForkVolumes(vm: vm, paused: services.pausedSources),
            joints: services.jointCaptures, preflight: ForkPreflight(vm: vm, saved: saved, services))

        // Hooks are called in this order, and cleaned up in the reverse order.
        let registered: [any MachineHook] = [
            ShutdownHook(vm: vm),
            ReservationHook(vm),
            EndpointHook(vm),
            operations,
            DisksHook(vm: vm, volumes: volumes, copies: ReaderCopies(copies: services.diskCopies, id: vm.id)),
            NetworkHook(vm, networks: networks),
            RunDirectoryHook(vm: vm),
            CPULimitHook(tenants: host.repositories.tenants),
            SharesHook(vm, servers: shares),
            KernelHook(vm: vm, machines: services.machines),
            MemoryLimitHook(vm, drivers: drivers, supervisor: host.supervisor),
            ReaderLocksHook(vm, servers: shares),
            InterfacesHook(vm, kernels: services.kernels, networks: networks),
            HostnameHook(vm, networks: networks),
            HotplugHook(
                vm, volumes: volumes, resizer: DiskResizer(vm: vm, disks: host.disks, images: host.images)),
            HealthHook(vm),
            HaltHook(vm: vm, supervisor: host.supervisor),
            clone,
            fork,
            merge,
            capture,
            suspend,
            pause,
            DiskFullHook(vm, disk: services.disk),
            WarmUpHook(vm: vm),
            boot,
            expiry,
            CommandExecHook(vm, channels: channels),
            AttachWaitHook(vm, channels: channels),
            IdleHook(vm, networks: networks, visits: services.visits),
            SleepHook(vm, controller: services.sleep, networks: networks, visits: services.visits),
            schedule,
            EscalationHook(vm: vm, peers: host.peers),
            templateStart,
            ClusterPortHook(vm: vm),
            DrainHook(vm),
            LeaseHook(vm: vm),
            StartQueueHook(vm, queue: services.starts),
        ]
        let departure = Departure(vm: vm, channels: channels, layers: layers)
        let secrets: [any MachineHook] = services.secrets.map { [SecretsHook(vm, secrets: $0)] } ?? []
        let hooks = Hooks(Self.clusterHooks(vm, services, saved, departure) + registered + secrets + extraHooks)

        let cleanup = RunCleanup(
            vm, hooks: hooks, drivers: drivers, kernels: services.kernels, disks: host.disks, channels: channels,
            supervisor: host.supervisor)
        let runner = RunSupervisor(
            vm, hooks: hooks, cleanup: cleanup, channels: channels, guests: host.guests, supervisor: host.supervisor,
            operations: operations,
            setup: GuestSetup(
                vm: vm, hooks: hooks, networks: networks, artifacts: services.artifacts, secrets: services.secrets))
        let revert = VolumeRevert(vm: vm, snapshots: files, layers: layers, images: host.images)
        let starter = RunStarter(
            vm, hooks: hooks, runner: runner, saved: saved, fork: fork, shares: shares, channels: channels,
            operations: operations, templateStart: templateStart,
            preparation: StartPreparation(
                vm, artifacts: services.artifacts, volumes: volumes,
                copyGuests: services.copyGuests, drivers: drivers, disks: services.rootDisks, layers: layers,
                merge: merge, restored: RestoredVolumes(vm: vm, snapshots: files), revert: revert,
                hostKeys: services.hostKeys, checkHost: host.preflight),
            seating: services.seating)
        let deletion = Deletion(
            vm: vm, hooks: hooks, cleanup: cleanup, operations: operations, copyGuests: services.copyGuests,
            channels: channels, templates: templates, snapshots: files, layers: layers,
            visits: services.visits, outputs: services.taskOutputs, disk: services.disk)
        self.init(
            vm: vm, hooks: hooks, runner: runner,
            recovery: Recovery(
                vm: vm, runner: runner, cleanup: cleanup, saved: saved, operations: operations, boot: boot,
                arrival: Arrival(vm: vm, copies: services.incoming, disks: host.disks, volumes: host.volumes),
                revert: revert, early: services.early, drivers: drivers, kernels: services.kernels,
                supervisor: host.supervisor),
            actions: MachineActions(
                vm: vm, starter: starter, runner: runner, pause: pause, expiry: expiry, suspend: suspend,
                capture: capture, clone: clone, deletion: deletion),
            handover: Handover(
                departure: departure, cleanup: cleanup, machines: services.machines, copies: services.incoming))
    }

    /// The hooks that only the node of a cluster has.
    private static func clusterHooks(
        _ vm: MachineContext, _ services: NodeServices, _ saved: SavedMemory, _ departure: Departure
    ) -> [any MachineHook] {
        let host = services.host
        let fence: [any MachineHook] = host.heartbeat.map { [FenceHook(vm: vm, heartbeat: $0)] } ?? []
        guard let peers = host.peers else { return fence }
        let source = CopySource(
            vm: vm, peers: peers, images: host.images, disks: host.disks, volumes: host.volumes,
            progress: services.artifactCopies.progress,
            replicas: ReplicaTransfers(
                node: vm.node, repositories: host.repositories, peers: peers, copies: services.incoming))
        let replication = ReplicationJob(Replicator(vm: vm, peers: peers, source: source))
        // Replication may hold back the suspend that a migration asks for.
        return fence + [
            LiveMigrationJob(vm, source: source, saved: saved, replication: replication),
            MigrationJob(vm, source: source, departure: departure), replication,
        ]
    }
}
