package import CoveyAPI
package import CoveyCluster
package import CoveyHTTP
package import CoveyModel
package import CoveyNode
package import CoveyRegistry

/// All that a daemon is told.
package struct DaemonSettings: Sendable {
    /// Where things lie.
    package var paths: DaemonPaths
    /// The root, where one was given.
    package var root: String?
    /// The commit that the program was built from.
    package var commit: String?
    /// The group that may open the socket; nil leaves root's.
    package var socketGroup: UInt32?
    /// QEMU's program; nil searches `PATH`.
    package var qemu: String?
    /// Cloud Hypervisor's program; nil is the one in `PATH`.
    package var cloudHypervisor: String?
    /// What a machine gets whose request does not say.
    package var defaultCPUs: Int
    /// What a machine gets whose request does not say.
    package var defaultMemory: ByteCount
    /// The accelerator of machines that leave it open.
    package var accelerator: Accelerator
    /// The driver of VMs that name none.
    package var driver = DriverChoice.qemu
    /// How root disks are made.
    package var diskStrategy: DiskStrategyChoice
    /// What can be configured of the node.
    package var node: NodeSettings
    /// Calls a second that one user may make; nil is the server's default.
    package var rateLimit: Int?
    /// How other computers are served.
    package var remote = RemoteAccess()
    /// The address of the store, `etcd://…`, or `etcd` for a member of the root's own; nil is a file below the root.
    package var store: String?
    /// The node's name among the daemons of one store; nil is the host's.
    package var nodeName: String?
    /// What the root's own member is told.
    package var etcd = OwnEtcdSettings()
    /// What is said of registries.
    package var registries: RegistrySettings
    /// The catalogs of images and kernels.
    package var catalogs: [CatalogSource] = []
    /// A PEM file of further authorities for them.
    package var catalogCA: String?
    /// The mirror that Debian images are built from; nil is the host's own.
    package var imageMirror: String?
    /// Whether machines have networks.
    package var hasNetworks = true
    /// Where this host asks for machines' names; nil is nowhere.
    package var namesEndpoint: (address: IPAddress, port: UInt16)?
    /// Where names that are no machines' are asked for; empty is where this host asks.
    package var resolvers: [IPAddress] = []
    /// The ranges that new networks get their blocks from; empty means the built-in ones.
    package var networkPool: [AddressBlock] = []
    /// Interfaces that are made ahead of need.
    package var spareTaps = 8
    /// A PEM file of further authorities that machines trust; nil is none.
    package var guestAuthorities: String?
    /// Seconds without a heartbeat after which the node counts as silent and kills its HA VMs.
    package var clusterTimeout = 11
    /// The watchdog device that resets the host if the guard of its HA VMs is frozen; nil is none.
    package var clusterWatchdog: String?
    /// The URL that receives alerts, which must not be shown; nil turns them off.
    package var alertsWebhook: String?
    /// Serves other products' clients until it is cancelled. It gets the API and, in a cluster, this node's name.
    /// It calls its last argument once it listens, or has failed to.
    package var frontEnds: (@Sendable (any InProcessAPI, String?, @escaping @Sendable () -> Void) async throws -> Void)?
    /// Makes the front end that shares the HTTP listener.
    package var httpFrontEnd: (@Sendable (any InProcessAPI) -> any HTTPFrontEnd)?
    /// A file of the web console by its path; nil if there is none.
    package var consoleFile: @Sendable (String) -> String? = { _ in nil }

    /// Settings with defaults.
    package init(paths: DaemonPaths, root: String? = nil) {
        self.paths = paths
        self.root = root
        defaultCPUs = 1
        defaultMemory = .mebibytes(256)
        accelerator = .auto
        diskStrategy = .auto
        node = NodeSettings()
        registries = RegistrySettings()
    }

    var cluster: ClusterSettings { ClusterSettings(paths: paths, store: store, etcd: etcd, remote: remote) }
}
