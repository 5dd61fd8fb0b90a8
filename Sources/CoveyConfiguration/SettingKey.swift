/// A setting's name in the file; `COVEY_` and the name in capitals with `_` is its environment variable.
package enum SettingKey: String, CaseIterable, Sendable {
    case apiRateLimit = "api.rate-limit"
    case catalogCA = "catalog.ca"
    case catalogSources = "catalog.sources"
    case clusterTimeout = "cluster.timeout"
    case consoleLimit = "console.limit"
    case diskStrategy = "disk.strategy"
    case etcdAuthority = "etcd.authority"
    case etcdJoin = "etcd.join"
    case etcdListen = "etcd.listen"
    case guestCA = "guest.ca"
    case guestKernelArguments = "guest.kernel-arguments"
    case guestProxy = "guest.proxy"
    case imageMirror = "image.mirror"
    case logLevel = "log.level"
    case machineAccel = "machine.accel"
    case machineCPUs = "machine.cpus"
    case machineMemory = "machine.memory"
    case networkMode = "network.mode"
    case networkNames = "network.names"
    case networkResolvers = "network.resolvers"
    case networkTaps = "network.taps"
    case nodeName = "node.name"
    case programGuard = "program.guard"
    case programGuest = "program.guest"
    case programQEMU = "program.qemu"
    case programCloudHypervisor = "program.cloud-hypervisor"
    case registryAuthorities = "registry.ca"
    case registryMirrors = "registry.mirrors"
    case registryPlainHTTP = "registry.plain-http"
    case socketGroup = "socket.group"
    case socketPath = "socket.path"
    case store = "store"

    /// The parts of the name.
    package var components: [String] { rawValue.split(separator: ".").map { String($0) } }

    /// `COVEY_API_RATE_LIMIT`.
    package var environmentVariable: String {
        "COVEY_" + rawValue.uppercased().map { $0 == "." || $0 == "-" ? "_" : String($0) }.joined()
    }

    /// Whether a daemon that runs goes by another value as soon as it is told to read its configuration again (SIGHUP).
    package var isLive: Bool {
        switch self {
        case .apiRateLimit, .logLevel, .machineCPUs, .machineMemory: true
        case .catalogCA, .catalogSources, .clusterTimeout, .consoleLimit, .diskStrategy, .etcdAuthority, .etcdJoin,
            .etcdListen,
            .guestCA, .guestKernelArguments,
            .guestProxy, .imageMirror, .machineAccel, .networkMode, .networkNames, .networkResolvers, .networkTaps,
            .nodeName, .programGuard, .programGuest, .programQEMU, .programCloudHypervisor, .registryAuthorities,
            .registryMirrors,
            .registryPlainHTTP, .socketGroup, .socketPath, .store:
            false
        }
    }

    /// What it is for, for people.
    package var explanation: String {
        switch self {
        case .apiRateLimit: "API calls allowed per second and user"
        case .catalogCA: "PEM file of additional CAs for HTTPS catalogs"
        case .catalogSources: "image and kernel catalogs, as space-separated NAME=URL#KEY"
        case .clusterTimeout: "seconds without a heartbeat after which this node counts as silent and kills its HA VMs"
        case .consoleLimit: "amount of console output kept per VM"
        case .diskStrategy: "how root disks are created: auto, reflink, qcow2, device-mapper or copy"
        case .etcdAuthority:
            "directory with the CA (ca.pem, ca.key) shared by all etcd members (default: generate a CA)"
        case .etcdJoin:
            "existing members that a new managed etcd member joins, as comma-separated HOST:PORT"
        case .etcdListen:
            "ADDRESS:PORT on which the managed etcd member serves other hosts; peers use the next port "
                + "(default: local only)"
        case .guestCA: "PEM file of additional CAs that VMs trust"
        case .guestKernelArguments: "space-separated additions to the kernel command line of every VM"
        case .guestProxy: "HTTP proxy for processes in VMs, as http://HOST:PORT"
        case .imageMirror: "mirror for building Debian images (default: apt's mirror)"
        case .logLevel: "log level: trace, debug, info, notice, warning, error or critical"
        case .machineAccel: "default accelerator for VMs: auto, kvm or tcg"
        case .machineCPUs: "default number of vCPUs per VM"
        case .machineMemory: "default memory per VM"
        case .networkMode: "auto, or off to disable VM networking and leave the host's network unchanged"
        case .networkNames: "ADDRESS:PORT of the DNS server that resolves VM names for the host; empty disables it"
        case .networkResolvers: "upstream DNS servers (default: the host's)"
        case .networkTaps: "number of tap devices to create in advance"
        case .nodeName: "node name, unique within the store (default: the host name)"
        case .programGuard: "path of covey-guard (default: next to covey)"
        case .programGuest: "path of covey-guest (default: next to covey)"
        case .programQEMU: "path of qemu-system-x86_64 (default: found in PATH)"
        case .programCloudHypervisor: "path of cloud-hypervisor (default: found in PATH)"
        case .registryAuthorities: "PEM file of additional CAs for registries"
        case .registryMirrors:
            "comma-separated registry mirrors to try first, such as docker.io=https://mirror.example.com"
        case .registryPlainHTTP: "comma-separated registries to access without TLS, such as localhost:5000"
        case .socketGroup: "group whose members may use the daemon (default: root's group)"
        case .socketPath: "path of the API's Unix socket"
        case .store:
            "state store: sqlite, etcd (managed), or etcd://HOST:PORT,…/PREFIX?ca=FILE&cert=FILE&key=FILE"
        }
    }
}
