internal import CoveyNetwork
internal import CoveyRepositories

/// Builds the node-wide components from the host's adapters. Only assembly code reads it.
final class NodeServices: Sendable {
    let host: MachineHost
    let node: NodeContext
    let machines: NodeMachines
    let inventory: NodeInventory
    let recorder: InventoryRecorder
    let drivers: Drivers
    let disk: DiskMonitor
    let channels: ExecChannels
    let hostKeys: HostKeys
    let networks: NetworkController
    let sleep: SleepController
    let secrets: NodeSecrets?
    let volumeDisks: VolumeDisks
    let layers: DiskLayers
    let rootDisks: RootDiskProvider
    let templates: Templates
    let bootTemplates: BootTemplates
    let defaultTemplates: DefaultTemplates
    let snapshotFiles: SnapshotFiles
    let cloner: DiskCloner
    let diskCopies: DiskCopies
    let kernels: SharedKernels
    let seating: KernelSeating
    let shares: ShareServers
    let spool: UploadSpool
    let builder: ArtifactBuilder
    let artifacts: LocalArtifacts
    let copyGuests: CopyGuests
    let incoming: IncomingCopies
    let replicaQuarantine: ReplicaQuarantine
    let taskOutputs: TaskOutputs
    let artifactCopies = ArtifactCopies()
    let pausedSources = PausedSources()
    let jointCaptures = JointCaptures()
    let visits = MachineVisits()
    let early = EarlyOperations()
    let starts: StartQueue

    init(_ host: MachineHost) {
        let repositories = host.repositories
        self.host = host
        node = NodeContext(host)
        starts = StartQueue(slots: host.settings.concurrentStarts)
        machines = NodeMachines(repositories.machines, on: node.id)
        layers = DiskLayers(node, disks: host.disks, images: host.images)
        inventory = NodeInventory(node, host: host, layers: layers)
        recorder = InventoryRecorder(inventory, isInCluster: host.peers != nil)
        drivers = Drivers(all: host.drivers, node: node)
        disk = DiskMonitor(node, diskLeft: host.diskLeft, reserve: host.reserve)
        channels = ExecChannels(layout: node.layout, pool: node.pool, clock: node.clock, disk: disk)
        taskOutputs = TaskOutputs(node: node, tasks: repositories.tasks, channels: channels)
        hostKeys = HostKeys(node: node, generate: host.makeHostKey)
        secrets = host.secretKeys.map { [node] in NodeSecrets(node, vault: SecretVault(repositories, keys: $0)) }
        var egress: ProxyController?
        if let secrets, let proxy = host.proxy {
            egress = ProxyController(proxy: proxy, secrets: secrets, settings: host.settings)
        }
        networks = NetworkController(
            node, repositories: repositories, machines: machines, host: host.network,
            names: host.names, egress: egress, connections: ConnectionLogs(node: node, sources: host.connections),
            probe: host.probeNodes)
        sleep = SleepController(node, machines: repositories.machines, traffic: host.network as? any TrafficWatch)
        volumeDisks = VolumeDisks(node, records: repositories.volumes, library: host.volumes)
        templates = Templates(node, memories: host.memories, layers: layers)
        let memories = SharedMemories(node, drivers: drivers)
        bootTemplates = BootTemplates(
            node, builder: BootTemplateBuilder(node: node, drivers: drivers, supervisor: host.supervisor),
            restorer: BootTemplateRestorer(node, memories: memories, memoryLeft: host.memoryLeft))
        defaultTemplates = DefaultTemplates(
            node: node, records: repositories.kernels, kernels: host.kernels, drivers: drivers, templates: bootTemplates
        )
        snapshotFiles = SnapshotFiles(
            node, records: repositories.snapshots, layers: layers, memories: memories,
            volumes: SnapshotVolumes(node: node, repositories: repositories, library: host.volumes))
        cloner = DiskCloner(node: node, machines: machines, disks: host.disks, images: host.images)
        rootDisks = RootDiskProvider(node: node, disks: host.disks, images: host.images, layers: layers)
        diskCopies = DiskCopies(
            node, machines: machines,
            idle: IdleDisks(
                node: node, machines: machines, records: repositories.volumes, disks: host.disks, images: host.images,
                volumes: host.volumes))
        kernels = SharedKernels(node, host: host, machines: machines)
        seating = KernelSeating(node, machines: machines, kernels: kernels, volumes: volumeDisks, folders: host.folders)
        shares = ShareServers(node: node, kernels: kernels, server: host.folders, supervisor: host.supervisor)
        spool = UploadSpool(
            node: node, images: repositories.images, kernels: repositories.kernels, snapshots: repositories.snapshots)
        builder = ArtifactBuilder(
            node, spool: spool, records: repositories.images, images: host.images, kernels: host.kernels,
            catalogs: host.catalogs, cloner: cloner)
        artifacts = LocalArtifacts(
            node, repositories: repositories, images: host.images, kernels: host.kernels, builder: builder,
            spool: spool, copies: artifactCopies, fetcher: host.fetcher)
        incoming = IncomingCopies(
            node, machines: machines, nodes: repositories.nodes, artifacts: artifacts, drivers: drivers,
            templates: defaultTemplates, volumes: repositories.volumes)
        replicaQuarantine = ReplicaQuarantine(inventory: inventory, disks: host.disks, volumes: incoming.volumes)
        copyGuests = CopyGuests(
            CopyGuestLauncher(
                node, machines: machines, artifacts: artifacts, volumes: volumeDisks,
                disks: rootDisks, drivers: drivers, guests: host.guests, seating: seating, shares: shares),
            on: node)
    }
}
