package import CoveyGuestProtocol
package import CoveyModel
package import CoveyNetwork
package import CoveyRepositories
package import CoveyStorage
package import CoveySystem
package import CoveyVMM
package import Logging

/// The adapters and settings that a ``NodeAgent`` is created with. It has no state and no behaviour.
package struct MachineHost: Sendable {
    /// This node.
    package var node: NodeID
    /// The daemon root's instance.
    package var instance: InstanceID
    /// Where things lie.
    package var layout: NodeLayout
    /// The store.
    package var repositories: Repositories
    /// The VMM drivers, the default one first.
    package var drivers: [any VMMDriver]
    /// Starts processes and keeps their ends.
    package var supervisor: any ProcessSupervisor
    /// Keeps the memory of templates.
    package var memories: any MemoryKeeper
    /// What the host has of memory for machines; nil where nobody knows.
    package var memoryLeft: @Sendable () throws -> ByteCount?
    /// The free space for VMs' disks and for volumes, whichever is less; blocks. Nil is not watched.
    package var diskLeft: (@Sendable () throws -> ByteCount)?
    /// Space for deletions on a full disk.
    package var reserve: DiskReserve?
    /// Images on this node.
    package var images: any ImageLibrary
    /// Kernels on this node.
    package var kernels: any KernelLibrary
    /// Catalogs of images and kernels.
    package var catalogs: any CatalogReader
    /// Copies images and kernels from other nodes; nil outside a cluster.
    package var fetcher: (any ArtifactFetcher)?
    /// Reads and writes backup stores; nil refuses backups.
    package var backups: (any BackupEngine)?
    /// Reads and writes host directories for backups; nil leaves them lacking.
    package var directories: (any HostDirectories)?
    /// Where Covey keeps its own files.
    package var ownDirectories: [String] = []
    /// Sends VMs to other nodes; nil outside a cluster.
    package var peers: (any MachinePeers)?
    /// Keeps the fence deadline; nil outside a cluster.
    package var heartbeat: Heartbeat?
    /// The host's boot, as `/proc/sys/kernel/random/boot_id` names it; empty where nobody knows.
    package var bootID: String
    /// Root disks.
    package var disks: any MachineDiskStore
    /// Volumes on this node.
    package var volumes: any VolumeLibrary
    let removers: Removers
    /// Serves folders of this node to machines.
    package var folders: any FolderServer
    /// Reaches guest agents.
    package var guests: any GuestConnector
    /// The host's bridges, taps and firewall.
    package var network: any NetworkHost
    /// Answers machines' names.
    package var names: any NameService
    /// Decrypts secrets; nil gives VMs none.
    package var secretKeys: (any SecretKeyRing)?
    /// Nil checks name rules by address only.
    package var proxy: (any EgressProxy)?
    /// What feeds the VMs' logs of connections.
    package var connections: [any ConnectionSource] = []
    /// Returns those of some nodes whose daemons answer within a moment. Nil relies on heartbeats alone.
    package var probeNodes: (@Sendable (Set<NodeAddress>) async throws -> Set<NodeAddress>)?
    /// Time.
    package var clock: NodeClock
    /// Where tests let the agent die.
    package var faults: FaultPoints
    /// Threads for calls that block.
    package var pool: BlockingPool
    /// The log.
    package var logger: Logger
    /// What can be configured.
    package var settings: NodeSettings
    /// Makes the host key of a machine, at random.
    package var makeHostKey: @Sendable () -> SSHKeyPair
    /// Bytes that nobody can guess.
    package var makeSeed: @Sendable () -> [UInt8] = {
        var source = SystemRandomNumberGenerator()
        return (0..<48).map { _ in UInt8.random(in: .min ... .max, using: &source) }
    }
    /// Looks whether the host has what a start needs, before anything is made for it; blocks. Errors: what is missing.
    package var preflight: @Sendable (StartNeeds) throws -> Void

    /// Puts the parts together.
    package init(
        node: NodeID, instance: InstanceID, layout: NodeLayout, repositories: Repositories,
        drivers: [any VMMDriver], supervisor: any ProcessSupervisor, memories: any MemoryKeeper,
        images: any ImageLibrary & ImageRemover, kernels: any KernelLibrary & KernelRemover,
        disks: any MachineDiskStore & DiskRemover, volumes: any VolumeLibrary & VolumeRemover,
        folders: any FolderServer, guests: any GuestConnector, clock: NodeClock,
        catalogs: any CatalogReader = NoCatalogs(),
        network: any NetworkHost = NoNetworks(), names: any NameService = NoNames(),
        faults: FaultPoints = FaultPoints(), pool: BlockingPool = BlockingPool(), logger: Logger,
        settings: NodeSettings = NodeSettings(), bootID: String = "",
        makeHostKey: @escaping @Sendable () -> SSHKeyPair,
        memoryLeft: @escaping @Sendable () throws -> ByteCount? = { nil },
        preflight: @escaping @Sendable (StartNeeds) throws -> Void = { _ in }
    ) {
        self.memoryLeft = memoryLeft
        self.bootID = bootID
        self.node = node
        self.instance = instance
        self.layout = layout
        self.repositories = repositories
        self.drivers = drivers
        self.supervisor = supervisor
        self.memories = memories
        self.images = images
        self.kernels = kernels
        self.catalogs = catalogs
        self.disks = disks
        self.volumes = volumes
        removers = Removers(disks: disks, volumes: volumes, images: images, kernels: kernels)
        self.folders = folders
        self.guests = guests
        self.network = network
        self.names = names
        self.clock = clock
        self.faults = faults
        self.pool = pool
        self.logger = logger
        self.settings = settings
        self.makeHostKey = makeHostKey
        self.preflight = preflight
    }

}

/// What a start needs of its host.
package struct StartNeeds: Hashable, Sendable {
    /// The folder of the machine's disk.
    package var folder: String
    /// Files that its VMM is given.
    package var files: [String]
    /// Whether it is on a network.
    package var hasInterfaces: Bool
}

/// What can be configured of a node.
package struct NodeSettings: Hashable, Sendable {
    /// Where other nodes reach this one; nil outside a cluster.
    package var address: NodeAddress?
    /// How restarts by policy are spaced.
    package var backoff = Backoff()
    /// How long a guest agent may take to answer after a start.
    package var readyLimit: Duration = .seconds(180)
    /// How long a start waits for `covey cp` to release the VM's disks.
    package var copyWaitLimit: Duration = .seconds(300)
    /// How often everything is looked at again though nothing has said so.
    package var resyncInterval: Duration = .seconds(300)
    /// A run of this length makes earlier crashes forgotten.
    package var stableRun: Duration = .seconds(600)
    /// The most that a machine's console log may take.
    package var consoleLimit: ByteCount = .mebibytes(8)
    /// The accelerator of machines that leave it open.
    package var accelerator: Accelerator = .auto
    /// The host's CPUs; nil where nobody knows.
    package var cpus: Int?
    /// The host's memory in all; nil where nobody knows.
    package var memory: ByteCount?
    /// What a container without a limit gets. The room in containers' VMs is a multiple of it.
    package var containerMemory = ByteCount.gibibytes(1)
    /// The host kernel's release, as `uname -r` prints it; nil if unknown.
    package var hostKernel: String?

    /// Certificate authorities that machines trust beside their image's, each in PEM form.
    package var certificates: [String] = []
    /// The HTTP proxy of machines' programs, as a URL; nil is none.
    package var proxy: String?
    /// Whether VMs that may get a secret later trust the egress proxy from their boot.
    package var installsCAAtBoot = true
    /// Additions to the kernel command line of every VM.
    package var kernelArguments: [String] = []
    /// How many VMs start at once.
    package var concurrentStarts = Int.max
    /// For the VMs that boot on QEMU.
    package var tuning = DeviceTuning()
    /// How many boot templates are kept.
    package var bootTemplates = 0
    /// How long superseded data stays in the trash; zero keeps none.
    package var trashTime = Duration.seconds(86400)
    /// The most superseded data that each tenant has there.
    package var trashLimit = ByteCount.gibibytes(50)
    /// The VM whose boot template is built for each default kernel; nil builds templates only on demand.
    @Boxed package var defaultMachine: MachineSpec?

    /// The defaults.
    package init() {}

    /// What programs look for a proxy in, in the ways of curl and of most others.
    var proxyEnvironment: [String: String] {
        guard let proxy else { return [:] }
        var environment: [String: String] = [:]
        for name in ["http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"] { environment[name] = proxy }
        for name in ["no_proxy", "NO_PROXY"] { environment[name] = "localhost,127.0.0.1,::1,.vm" }
        return environment
    }
}
