package import CoveyModel
package import CoveyRepositories
package import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Logging
internal import Synchronization

/// Runs a node: one worker for each VM, and one controller for each other kind of resource.
///
/// Stopping the agent leaves the VMs running.
package final class NodeAgent: Sendable {
    package let node: NodeContext
    package let repositories: Repositories
    package let storage: NodeStorage
    package let snapshotTransfer: SnapshotTransfer
    package let volumeTransfer: VolumeTransfer
    package let backupReader: BackupReader
    package let consoles = ConsoleSeats()
    /// Live progress of builds.
    package let progress = ProgressBoard()
    /// Serializes the start of SSH servers in each VM.
    let shellTurns = Turns<MachineID>()
    /// Notified when a VM gets its worker or is removed.
    let workersChanged = Signal()
    let services: NodeServices
    private let artifacts: ArtifactController
    private let volumes: VolumeController
    private let snapshots: SnapshotController
    private let pools: PoolController
    private let backups: BackupController
    package let stackForks: StackForkController
    private let quarantine: Quarantine
    private let incoming: IncomingMachines
    private let dataTransfers: TransferController?
    private let volumeReplicator: VolumeReplicator?
    private let extraHooks: @Sendable (MachineContext) -> [any MachineHook]
    private let workers = Mutex<[MachineID: MachineAccess]>([:])
    let sleepers = SleeperRotation()
    private let unreadable = Mutex<[SetAside]>([])

    /// Creates an agent. It does nothing before ``run()``.
    package convenience init(_ host: MachineHost) { self.init(host) { _ in [] } }

    /// - Parameter extraHooks: Creates hooks for each VM, which are registered after the built-in ones.
    init(_ host: MachineHost, extraHooks: @escaping @Sendable (MachineContext) -> [any MachineHook]) {
        self.extraHooks = extraHooks
        services = NodeServices(host)
        node = services.node
        repositories = host.repositories
        artifacts = ArtifactController(
            node, repositories: repositories, images: host.images, local: services.artifacts,
            builder: services.builder, spool: services.spool, inventory: services.inventory, progress: progress)
        volumeTransfer = VolumeTransfer(
            node: node,
            reader: VolumeReader(
                records: repositories.volumes, machines: services.machines, library: host.volumes,
                leases: node.leases, copies: services.diskCopies), spool: services.spool)
        volumes = VolumeController(
            node, records: repositories.volumes, operations: repositories.operations, transfer: volumeTransfer,
            library: host.volumes, paused: services.pausedSources, replicas: services.incoming.volumes,
            progress: progress, disk: services.disk)
        snapshots = SnapshotController(
            node, records: repositories.snapshots, operations: repositories.operations, machines: services.machines,
            files: services.snapshotFiles, recorder: services.recorder)
        pools = PoolController(node, repositories: repositories, memoryLeft: host.memoryLeft)
        backups = BackupController(services, progress: progress)
        backupReader = BackupReader(services)
        stackForks = StackForkController(services)
        let recovery = DataRecovery(
            inventory: services.inventory, disks: host.disks, layers: services.layers,
            supervisor: host.supervisor)
        quarantine = Quarantine(
            inventory: services.inventory, supervisor: host.supervisor, kernels: services.kernels, recovery: recovery,
            superseded: TrashController(recovery))
        storage = NodeStorage(
            node: node, repositories: repositories, images: host.images, kernels: host.kernels, volumes: host.volumes,
            copies: services.artifactCopies, quarantine: quarantine)
        snapshotTransfer = SnapshotTransfer(
            node: node, repositories: repositories, images: host.images, drivers: services.drivers,
            layers: services.layers, templates: services.templates, snapshots: services.snapshotFiles)
        volumeReplicator = host.peers.map { [node] in
            VolumeReplicator(node, repositories: host.repositories, peers: $0, library: host.volumes)
        }
        dataTransfers = host.peers.map { [services, snapshotTransfer] in
            TransferController(services, peers: $0, snapshots: snapshotTransfer)
        }
        incoming = IncomingMachines(services, transfers: dataTransfers)
        services.diskCopies.findWorkers { [weak self] machine in self?.worker(machine)?.vm }
        services.kernels.findWorkers { [weak self] machine in self?.worker(machine)?.vm }
        node.leases.whenReleased { [weak self] machine in self?.worker(machine)?.vm.post(Reconcile()) }
    }

    package var spool: UploadSpool { services.spool }
    package var visits: MachineVisits { services.visits }
    package var receiver: any MachineReceiver { incoming }
    package var taskOutputs: TaskOutputs { services.taskOutputs }
    var heartbeat: Heartbeat? { services.host.heartbeat }
    var supervisor: any ProcessSupervisor { services.host.supervisor }
    var copies: IncomingCopies { services.incoming }
    var copySweep: CopySweep { incoming.sweep }
    var channels: ExecChannels { services.channels }
    var copyGuests: CopyGuests { services.copyGuests }
    var sharedKernels: SharedKernels { services.kernels }
    var networks: NetworkController { services.networks }
    var secrets: NodeSecrets? { services.secrets }
    private var early: EarlyOperations { services.early }

    /// Works until the task is cancelled. Errors: the store cannot be read at all.
    package func run() async throws {
        await services.bootTemplates.open()
        try await node.pool.run { [layout = node.layout] in
            for (path, mode) in layout.folders { try makeFolder(path, mode: mode) }
            for name in try listFolder(layout.machines) where name.hasPrefix(NodeLayout.leftPrefix) {
                try removeTree("\(layout.machines)/\(name)")
            }
        }
        let interruptedCopies = try await services.diskCopies.open()
        try await services.kernels.load()
        try await quarantine.superseded.open()
        let change = StoreChange(
            inventory: services.inventory, disks: services.host.disks, supervisor: supervisor,
            kernels: services.kernels, outputs: taskOutputs, replicas: services.replicaQuarantine)
        try await node.overOutages { try await change.apply() }
        if services.host.peers != nil { try await incoming.open() }
        try await forgetFinishedRuns()
        try await taskOutputs.removeAbandoned(services)
        try await copyGuests.launcher.removeOrphans()
        let unfinished = try await repositories.operations.list().items.filter(concerns)
        for operation in unfinished where isForMachine(operation) { early.keep(operation) }
        let overlay = node.settings.address.map {
            OverlayController(node, address: $0, repositories: repositories, networks: networks)
        }
        try await node.overOutages { try await overlay?.load() }
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { try await overlay?.run() }
            group.addTask { try await self.artifacts.run { self.dataChanged([.image, .kernel]) } }
            group.addTask {
                await self.services.artifactCopies.run(self.node.logger) { self.dataChanged([.image, .kernel]) }
            }
            group.addTask { try await self.volumes.run { self.dataChanged([.volume]) } }
            group.addTask { try await self.services.recorder.run() }
            group.addTask { try await self.dataTransfers?.run() }
            group.addTask { try await self.volumeReplicator?.run() }
            group.addTask { try await self.quarantine.superseded.run() }
            group.addTask {
                try await self.services.disk.run(changed: self.wakeActive, collect: self.taskOutputs.collect)
            }
            group.addTask { await self.services.kernels.run() }
            group.addTask { try await self.snapshots.run() }
            group.addTask { try await self.pools.run() }
            group.addTask { try await self.backups.run() }
            group.addTask { try await self.stackForks.run { self.dataChanged([.vm, .volume]) } }
            group.addTask { await self.services.sleep.run(reconcile: self.reconcileIfDown) }
            group.addTask { try await self.services.diskCopies.cleanUp(after: interruptedCopies) }
            group.addTask { await self.services.bootTemplates.run() }
            group.addTask { try await self.services.defaultTemplates.run() }
            group.addTask { try await self.taskOutputs.run() }
            group.addTask { try await self.networks.run() }
            if let secrets {
                group.addTask { try await secrets.run { try await self.networks.reconcile() } }
                group.addTask {
                    for await id in secrets.changes.stream {
                        if let id { self.worker(id)?.vm.post(Reconcile()) } else { self.wakeActive() }
                    }
                }
            }
            group.addTask { try await self.watchOperations(after: unfinished) }
            group.addTask { try await self.resync() }
            if services.host.peers != nil {
                let health = NodeHealthReporter(
                    node: node, nodes: repositories.nodes, fencing: repositories.fencing,
                    memoryLeft: services.host.memoryLeft)
                group.addTask { try await health.run() }
                group.addTask { try await self.incoming.run() }
                group.addTask { try await self.watchNodes() }
                group.addTask { try await self.quarantine.report() }
            }
            var hasSwept = false
            try await node.follow(repositories.machines.watch(node: node.id)) { change in
                switch change {
                case .listed(let listing):
                    unreadable.withLock { $0 = listing.setAside }
                    services.recorder.note(all: [.vm])
                    try await saySetAside()
                    try await networks.listed(listing.items)
                    // A machine whose record cannot be read may need what nobody else does.
                    if !hasSwept, listing.setAside.isEmpty {
                        try await services.templates.sweep(keepingFor: listing.items)
                    }
                    hasSwept = true
                    listing.items.forEach(services.seating.observe)
                    listing.items.forEach(sleepers.observe)
                    wake(listing.items, &group)
                    listing.items.forEach(backups.observe)
                case .updated(let machine):
                    if machine.spec.task == nil { services.recorder.note(.vm, machine.metadata.id) }
                    backups.observe(machine)
                    services.seating.observe(machine)
                    sleepers.observe(machine)
                    await networks.changed(machine)
                    let vm = serve(machine.metadata.id, &group)
                    vm.store.expire()
                    vm.post(Reconcile())
                    vm.run?.interruptIfDue(for: machine, clock: node.clock)
                case .removed(let id):
                    services.recorder.note(.vm, id)
                    services.seating.forget(id)
                    sleepers.forget(id)
                    await networks.removed(id)
                    workersChanged.notify()
                    worker(id)?.vm.store.expire()
                    worker(id)?.vm.post(Reconcile())
                case .setAside(_, let record):
                    node.logger.error("record quarantined", metadata: ["key": "\(record.key)"])
                    unreadable.withLock { if !$0.contains(record) { $0.append(record) } }
                    try await saySetAside()
                }
            }
        }
    }

    /// Says in the node's conditions what cannot be read.
    private func saySetAside() async throws {
        let records = setAside
        do {
            try await repositories.nodes.updateStatus(node.id) { [now = node.clock.now()] status in
                guard let first = records.first else { return status.conditions.clear(.recordsReadable) }
                status.conditions.set(
                    Condition(
                        type: .recordsReadable, state: .no, reason: "SetAside",
                        message: "\(records.count) unreadable \(records.count == 1 ? "record is" : "records are") "
                            + "quarantined, including \(first.key): \(first.reason)", since: now))
            }
        } catch let error as CoveyError where error.code == .notFound {
            // The node has not registered itself yet.
        }
    }

    /// Waits until host networking reflects a generation of a VM or network.
    package func waitForNetworking(of id: String, generation: Int64) async throws {
        try await networks.waitUntilApplied(id, generation: generation)
    }

    /// What is quarantined on this node.
    package func leaks() async throws -> [Leak] { try await quarantine.leaks() }

    /// The quarantined and the superseded data on this node.
    package func trash() async throws -> [Leak] { try await quarantine.trash() }

    /// Why the trash could not keep all of some data, for people; nil if it could.
    package func trashObstacle(to demand: TrashDemand) async throws -> String? {
        try await node.gate.intake.obstacle(to: demand)
    }

    /// Removes a leak by its id. Errors: ``ErrorCode/notFound``; ``ErrorCode/conflict`` for an unreadable record.
    package func purge(_ id: String) async throws { try await quarantine.purge(id) }

    /// Gives the data of a leak a record. Nil keeps its name or tenant. Errors: ``ErrorCode/notFound``, ``ErrorCode/conflict``.
    package func recover(_ id: String, as name: String?, in tenant: Tenant?) async throws -> ResourceReference {
        defer { services.recorder.note(all: [.volume]) }
        return try await quarantine.recover(id, as: name, in: tenant)
    }

    /// Live progress of transfers from other nodes; nil outside a cluster.
    package var transfers: ProgressBoard? { node.settings.address == nil ? nil : services.artifactCopies.progress }

    /// Whether an image, kernel, volume or backup is being made, by its id.
    package func isBuilding(_ target: String) -> Bool {
        artifacts.isBuilding(target) || volumes.isBusy(target) || backups.isBusy(target)
    }

    /// Records of machines that cannot be read.
    package var setAside: [SetAside] { unreadable.withLock { $0 } }

    func imageConfiguration(of machine: VirtualMachine) async throws -> ImageConfiguration {
        try await services.artifacts.imageConfiguration(of: machine)
    }

    var allWorkers: [MachineAccess] { workers.withLock { Array($0.values) } }

    func worker(_ id: MachineID) -> MachineAccess? { workers.withLock { $0[id] } }

    /// Reconciles listed VMs, first those that have something to do.
    private func wake(_ machines: [VirtualMachine], _ group: inout ThrowingDiscardingTaskGroup<any Error>) {
        var resting: [MachineContext] = []
        for machine in machines {
            let vm = serve(machine.metadata.id, &group)
            let mayStart = machine.startsAtBoot || machine.spec.hold != nil
            if machine.isAtRest(at: node.clock.now()), !mayStart { resting.append(vm) } else { vm.post(Reconcile()) }
        }
        group.addTask { [resting] in try await self.wakeGradually(resting) }
    }

    private func wakeGradually(_ vms: [MachineContext]) async throws {
        for (index, vm) in vms.enumerated() {
            // A worker takes about 100 KiB until it rests again, so thousands must not exist at once.
            if index > 0, index.isMultiple(of: 32) { try await node.clock.sleep(.milliseconds(200)) }
            vm.post(Reconcile())
        }
    }

    /// The context of a VM, whose mailbox is served from now on.
    private func serve(_ id: MachineID, _ group: inout ThrowingDiscardingTaskGroup<any Error>) -> MachineContext {
        let (worker, isNew) = workers.withLock { workers in
            if let worker = workers[id] { return (worker, false) }
            let vm = MachineContext(id, node: node, store: services.machines.writer(id))
            let worker = MachineAccess(vm: vm, channels: channels, networks: networks, hostKeys: services.hostKeys)
            workers[id] = worker
            return (worker, true)
        }
        guard isNew else { return worker.vm }
        workersChanged.notify()
        group.addTask {
            await MachineWorker.serve(worker.vm) {
                let hooks = [AttemptHook(worker.vm, agent: self)] + self.extraHooks(worker.vm)
                return MachineWorker(worker.vm, services: self.services, extraHooks: hooks)
            }
            self.workers.withLock { workers in
                if workers[id]?.vm === worker.vm { workers[id] = nil }
            }
            // What came too late for the worker is settled without it.
            for case let operation as Operation in worker.vm.mailbox.close().map(\.message) where !Task.isCancelled {
                try await self.deliver(operation)
            }
        }
        return worker.vm
    }

    private func dataChanged(_ kinds: [DataKind]) {
        services.recorder.note(all: kinds)
        wakeActive()
    }

    /// Reconciles every VM that is not at rest.
    private func wakeActive() {
        for worker in allWorkers where !worker.vm.slot.state.isResting { worker.vm.post(Reconcile()) }
    }

    /// Has the HA VMs check their second nodes whenever a node changes.
    private func watchNodes() async throws {
        let clock = StoreClock()
        while true {
            try await node.overOutages {
                let revision = try await repositories.nodes.list().revision
                for vm in allWorkers.map(\.vm) where vm.slot.state.lastKnown?.isHighlyAvailable == true {
                    vm.slot.update { $0.haveNodesChanged = true }
                    vm.post(Reconcile())
                }
                volumeReplicator?.recheck()
                // A failover quarantines data.
                node.gate.trash.changes.continuation.yield()
                try await repositories.nodes.waitForChange(
                    after: revision, until: clock.elapsed() + .seconds(300), clock: clock)
            }
        }
    }

    /// Carries operations to the workers of their machines.
    ///
    /// - Parameter unfinished: What was there at the start, which an older daemon may have stored without the node's key.
    private func watchOperations(after unfinished: [Operation]) async throws {
        let operations = repositories.operations
        // Outside a cluster, an older daemon may still share the store.
        let isCluster = try await node.overOutages { try await repositories.nodes.isCluster() }
        for operation in unfinished where isCluster { try await node.overOutages { try await deliver(operation) } }
        try await node.follow(isCluster ? operations.watch(node: node.id) : operations.watchRequests()) { change in
            switch change {
            case .listed(let listing): for operation in listing.items { try await deliver(operation) }
            case .updated(let operation): try await deliver(operation)
            case .removed, .setAside: break
            }
        }
    }

    private func deliver(_ operation: Operation) async throws {
        guard concerns(operation) else { return }
        switch operation.spec.kind {
        case .createMachine, .cloneMachine, .startMachine, .stopMachine, .killMachine, .restartMachine,
            .deleteMachine, .pauseMachine, .resumeMachine, .suspendMachine, .forkMachine, .snapshotMachine,
            .migrateMachine:
            guard let id = MachineID(operation.spec.targetID) else { return }
            if worker(id)?.vm.post(operation) == true { return }
            early.keep(operation)
            try await settleWithoutMachine(operation, id)
            // A worker that has begun meanwhile may have asked before.
            guard let worker = worker(id) else { return }
            for operation in early.take(id) where !worker.vm.post(operation) { early.keep(operation) }
        case .createVolume, .resizeVolume, .deleteVolume: volumes.deliver(operation)
        case .deleteSnapshot: snapshots.deliver(operation)
        case .backUpMachine, .backUpStack: backups.deliver(operation)
        case .forkStack: stackForks.deliver(operation)
        case .buildImage, .deleteImage, .importKernel, .deleteKernel:
            await artifacts.deliver(operation)
        }
    }

    /// Whether an operation is still to be carried out here.
    private func concerns(_ operation: Operation) -> Bool {
        !operation.status.state.isFinal && operation.spec.node == node.id
    }

    private func isForMachine(_ operation: Operation) -> Bool {
        switch operation.spec.kind {
        case .createMachine, .cloneMachine, .startMachine, .stopMachine, .killMachine, .restartMachine,
            .deleteMachine, .pauseMachine, .resumeMachine, .suspendMachine, .forkMachine, .snapshotMachine,
            .migrateMachine:
            true
        case .buildImage, .deleteImage, .importKernel, .deleteKernel, .createVolume, .resizeVolume, .deleteVolume,
            .deleteSnapshot, .backUpMachine, .backUpStack, .forkStack:
            false
        }
    }

    /// An operation whose machine has no worker: a worker that begins looks for it, or the machine is gone for good.
    private func settleWithoutMachine(_ operation: Operation, _ id: MachineID) async throws {
        do {
            // It has moved away with its operations.
            if try await repositories.machines.get(id).status.node.map({ $0 != node.id }) == true { _ = early.take(id) }
        } catch let error as CoveyError where error.code == .notFound {
            _ = early.take(id)
            do {
                try await services.machines.writer(id).operations.updateStatus(operation.metadata.id) { status in
                    status.state = operation.spec.kind.stateOnceDeleted
                }
            } catch let error as CoveyError where error.code == .conflict || error.code == .notFound {
                return
            }
        }
    }

    /// Looks at everything again now and then, though nothing has said so.
    private func resync() async throws {
        while true {
            try await node.clock.sleep(node.settings.resyncInterval)
            let omitted = sleepers.nextRound()
            let data = omitted.flatMap { ["\($0.key)"] + $0.value.map(\.description) }
            services.recorder.note(all: DataKind.allCases, except: Set(data))
            wakeActive()
            try await wakeGradually(allWorkers.map(\.vm).filter { omitted[$0.id] == nil && $0.slot.state.isResting })
            guard services.host.peers != nil else { continue }
            do { try await forgetFinishedRuns() } catch let error as CoveyError {
                node.logger.warning("cannot remove finished runs", metadata: ["error": "\(error)"])
            }
        }
    }

    /// Removes the finished runs that no worker cleans up: it was interrupted, or the VM has left without one.
    private func forgetFinishedRuns() async throws {
        let runs = try await repositories.runs.list(node.id)
        for run in runs.items where run.state == .finished && run.incomingSlot == nil && worker(run.machine) == nil {
            let name = "vm-\(run.machine)-\(run.generation)"
            try await services.host.supervisor.kill(name)
            try await services.host.supervisor.forget(name)
            await networks.release(run.machine)
            let layout = node.layout
            try await node.pool.run {
                try removeTree(layout.runFolder(run.machine, run.generation))
                try removeFile(layout.memoryFile(run.machine, run.generation))
            }
            try await repositories.runs.forget(node.id, run.machine, generation: run.generation)
        }
    }
}
