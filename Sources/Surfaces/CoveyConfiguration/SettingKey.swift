/// A setting's name in the file; `COVEY_` and the name in capitals with `_` is its environment variable.
package enum SettingKey: String, CaseIterable, Sendable {
    case apiReads = "api.limits.reads"
    case apiSessions = "api.limits.sessions"
    case apiStreams = "api.limits.streams"
    case apiWrites = "api.limits.writes"
    case apiListen = "api.listen"
    case apiNames = "api.names"
    case apiRateLimit = "api.rate-limit"
    case catalogCA = "catalog.ca"
    case catalogSources = "catalog.sources"
    case clusterTimeout = "cluster.timeout"
    case clusterWatchdog = "cluster.watchdog"
    case consoleLimit = "console.limit"
    case diskStrategy = "disk.strategy"
    case dockerMemory = "docker.memory"
    case e2bDomain = "e2b.domain"
    case etcdAuthority = "etcd.authority"
    case etcdJoin = "etcd.join"
    case etcdListen = "etcd.listen"
    case guestCA = "guest.ca"
    case guestEgressCA = "guest.egress-ca"
    case guestKernelArguments = "guest.kernel-arguments"
    case guestProxy = "guest.proxy"
    case httpListen = "http.listen"
    case imageMirror = "image.mirror"
    case logFormat = "log.format"
    case logLevel = "log.level"
    case machineAccel = "machine.accel"
    case machineBootTemplates = "machine.boot-templates"
    case trashHours = "trash.hours"
    case trashLimit = "trash.limit"
    case machineCPUs = "machine.cpus"
    case machineDriver = "machine.driver"
    case machineMemory = "machine.memory"
    case networkMode = "network.mode"
    case networkNames = "network.names"
    case networkResolvers = "network.resolvers"
    case networkTaps = "network.taps"
    case nodeName = "node.name"
    case oidcAudience = "oidc.audience"
    case oidcCA = "oidc.ca"
    case oidcExchangeHours = "oidc.exchange-hours"
    case oidcGroupsClaim = "oidc.groups-claim"
    case oidcIssuer = "oidc.issuer"
    case oidcUserClaim = "oidc.user-claim"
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
    package var isLive: Bool { [.apiRateLimit, .logLevel, .machineCPUs, .machineMemory].contains(self) }

    /// What it is for, for people.
    package var explanation: String {
        switch self {
        case .apiReads: "calls per second that only read, for each remote subject"
        case .apiSessions: "calls per second that use something, such as exec, for each remote subject"
        case .apiStreams: "calls of one method that each remote subject may have open"
        case .apiWrites: "calls per second that change something, for each remote subject"
        case .apiListen: "ADDRESS:PORT for remote users, over TLS; a node also serves them at its own address"
        case .apiNames: "comma-separated DNS names and addresses to add to the API's certificate"
        case .apiRateLimit: "API calls allowed per second and user of the local socket"
        case .catalogCA: "PEM file of additional CAs for HTTPS catalogs"
        case .catalogSources: "image and kernel catalogs, as space-separated NAME=URL#KEY"
        case .clusterTimeout: "seconds without a heartbeat after which this node counts as silent and kills its HA VMs"
        case .clusterWatchdog:
            "watchdog device, such as /dev/watchdog, that resets this host if the guard of its HA VMs freezes"
        case .consoleLimit: "amount of console output kept per VM"
        case .diskStrategy: "how root disks are created: auto, reflink, qcow2, device-mapper or copy"
        case .e2bDomain: "DOMAIN[:PORT] whose subdomains lead to the HTTP listener, for the ports of sandboxes"
        case .dockerMemory: "memory of a Docker container that sets no limit"
        case .etcdAuthority:
            "directory with the CA (ca.pem, ca.key) shared by all etcd members (default: generate a CA)"
        case .etcdJoin:
            "existing members that a new managed etcd member joins, as comma-separated HOST:PORT"
        case .etcdListen:
            "ADDRESS:PORT on which the managed etcd member serves other hosts; peers use the next port "
                + "(default: local only)"
        case .guestCA: "PEM file of additional CAs that VMs trust"
        case .guestEgressCA:
            "when a VM gets the egress proxy's CA: boot, or on-demand with its first secret or URL rule"
        case .guestKernelArguments: "space-separated additions to the kernel command line of every VM"
        case .guestProxy: "HTTP proxy for processes in VMs, as http://HOST:PORT"
        case .httpListen: "ADDRESS:PORT of the HTTP API, web console and metrics; TLS unless it is loopback"
        case .imageMirror: "mirror for building Debian images (default: apt's mirror)"
        case .logFormat: "log format: text, or json for one object per line"
        case .logLevel: "log level: trace, debug, info, notice, warning, error or critical"
        case .machineAccel: "default accelerator for VMs: auto, kvm or tcg"
        case .machineBootTemplates: "most boot templates that are kept; with 0 every start boots the kernel"
        case .trashHours: "hours that superseded data stays in the trash; with 0 it is deleted at once"
        case .trashLimit: "most superseded data that each tenant has in this host's trash"
        case .machineDriver: "default driver for VMs: qemu, firecracker, auto, or the experimental cloud-hypervisor"
        case .machineCPUs: "default number of vCPUs per VM"
        case .machineMemory: "default memory per VM"
        case .networkMode: "auto, or off to disable VM networking and leave the host's network unchanged"
        case .networkNames: "ADDRESS:PORT of the DNS server that resolves VM names for the host; empty disables it"
        case .networkResolvers: "upstream DNS servers (default: the host's)"
        case .networkTaps: "number of tap devices to create in advance"
        case .nodeName: "node name, unique within the store (default: the host name)"
        case .oidcAudience: "audience that a JWT must name"
        case .oidcCA: "PEM file of additional CAs for the OIDC issuer"
        case .oidcExchangeHours: "longest lifetime of a token from covey auth exchange; 0 turns that off"
        case .oidcGroupsClaim: "claim of a JWT that lists the user's groups"
        case .oidcIssuer: "https URL of the OpenID Connect issuer whose JWTs are accepted"
        case .oidcUserClaim: "claim of a JWT that names the user"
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
