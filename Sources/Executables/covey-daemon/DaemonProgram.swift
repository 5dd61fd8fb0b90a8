internal import CoveyCLI
internal import CoveyClient
internal import CoveyCluster
internal import CoveyConfiguration
internal import CoveyDaemon
internal import CoveyDocker
internal import CoveyE2B
internal import CoveyModel
internal import CoveyNode
internal import CoveyRegistry
internal import CoveySystem
internal import CoveyVMM
internal import Glibc
internal import Logging

/// What `covey daemon` does.
enum DaemonProgram {
    static func run(_ launch: DaemonLaunch) async throws {
        guard geteuid() == 0 else {
            throw CoveyError(.denied, "the daemon needs root", remedy: "sudo covey daemon")
        }
        // Until it is listened to, it must not end the daemon.
        signal(SIGHUP, SIG_IGN)
        let load = { @Sendable in
            try ResolvedConfiguration.load(
                root: launch.root, file: launch.file, flags: launch.flags, environment: environment())
        }
        let resolved = try load()
        let settings = try Self.settings(resolved.configuration)
        let log = LogSwitch(resolved.configuration.logLevel)
        LoggingSystem.bootstrap { log.handler($0, format: resolved.configuration.logFormat) }
        let logger = Logger(label: "covey")
        // Files say their mode themselves, and images are built from files that others may read.
        umask(0o022)
        Self.raiseOpenFileLimit()
        let pool = BlockingPool("covey-configuration")
        let keeper = ConfigurationKeeper(
            ConfigurationReading(resolved), read: { try await pool.run { ConfigurationReading(try load()) } },
            now: Daemon.now, logger: logger)
        let daemon = Daemon(settings, logger: logger, log: log, configuration: keeper)
        if launch.preparesOnly { return print(try await daemon.prepare()) }
        let end = try await WorkClock.$load.withValue(.measured) { try await daemon.run() }
        if end == .restart { try restart() }
    }

    /// A shell's soft limit of 1,024 would be enough for about 50 VMs. `covey doctor` checks the hard limit.
    private static func raiseOpenFileLimit() {
        let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
        var limit = rlimit()
        guard getrlimit(resource, &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        setrlimit(resource, &limit)
    }

    /// Replaces this process with a new daemon. Its pid stays, so a service manager notices nothing.
    private static func restart() throws {
        var none = sigset_t()
        sigemptyset(&none)
        // The threads of the concurrency runtime block signals, and a mask survives exec.
        pthread_sigmask(SIG_SETMASK, &none, nil)
        for number in [SIGTERM, SIGINT] { signal(number, SIG_DFL) }
        let path = try linkTarget("/proc/self/exe")
        // An upgrade may have replaced the file.
        let binary = fileExists(path) ? path : ProgramFolder.current.path("covey-daemon")
        try check("execv", binary) { execv(binary, CommandLine.unsafeArgv) }
    }

    /// What a daemon is told by its configuration. Errors: a group that is not there.
    static func settings(_ configuration: DaemonConfiguration) throws -> DaemonSettings {
        let folders = configuration.folders
        let programs = ProgramFolder.current
        var settings = DaemonSettings(
            paths: DaemonPaths(
                socket: folders.socket, state: folders.state, images: folders.images, kernels: folders.kernels,
                volumes: folders.volumes, machines: folders.machines, run: folders.run,
                guardProgram: configuration.guardProgram ?? programs.path("covey-guard"),
                guestProgram: configuration.guestProgram ?? programs.guest), root: folders.root)
        settings.commit = DaemonMain.commit
        settings.qemu = configuration.qemuProgram
        settings.cloudHypervisor = configuration.cloudHypervisorProgram
        settings.defaultCPUs = configuration.cpus
        settings.defaultMemory = configuration.memory
        settings.accelerator = configuration.accel
        settings.driver = configuration.driver
        settings.diskStrategy = configuration.diskStrategy
        settings.node.consoleLimit = configuration.consoleLimit
        settings.socketGroup = try configuration.socketGroup.map { try group($0) }
        settings.catalogs = configuration.catalogs
        settings.catalogCA = configuration.catalogCA
        settings.imageMirror = configuration.imageMirror
        settings.rateLimit = configuration.rateLimit
        settings.remote = configuration.remote
        settings.alertsWebhook = configuration.alertsWebhook?.secret
        settings.store = configuration.store
        settings.nodeName = configuration.nodeName
        settings.etcd = configuration.etcd
        settings.clusterTimeout = configuration.clusterTimeout
        settings.clusterWatchdog = configuration.clusterWatchdog
        settings.hasNetworks = configuration.network == .auto
        settings.namesEndpoint = configuration.names.map { ($0.address, $0.port) }
        settings.resolvers = configuration.resolvers
        settings.networkPool = configuration.networkPool
        settings.spareTaps = configuration.taps
        settings.guestAuthorities = configuration.guestCA
        settings.node.proxy = configuration.guestProxy
        settings.node.installsCAAtBoot = configuration.guestEgressCA == .boot
        settings.node.kernelArguments = configuration.guestKernelArguments
        settings.node.containerMemory = configuration.dockerMemory
        settings.node.bootTemplates = configuration.bootTemplates
        settings.node.tuning.ioThread = configuration.qemuIOThread == .on
        settings.node.tuning.multiQueue = configuration.qemuMultiQueue == .on
        settings.node.tuning.vhostNet = configuration.qemuVhostNet == .on
        settings.node.trashTime = .seconds(configuration.trashHours * 3600)
        settings.node.trashLimit = configuration.trashLimit
        settings.registries = RegistrySettings(
            plainHTTP: configuration.registryPlainHTTP, mirrors: configuration.registryMirrors,
            authorities: configuration.registryAuthorities.map { [$0] } ?? [])
        let docker = DockerSettings(
            socket: DaemonEndpoint.dockerSocket(beside: folders.socket), group: settings.socketGroup,
            memory: configuration.dockerMemory)
        settings.frontEnds = { await DockerServer(api: $0, settings: docker, node: $1).run(onAttempt: $2) }
        settings.consoleFile = consoleFile
        settings.httpFrontEnd = { E2BServer(api: $0, domain: configuration.e2bDomain) }
        return settings
    }

    private static func group(_ name: String) throws -> UInt32 {
        if let number = UInt32(name) { return number }
        guard let entry = getgrnam(name) else {
            throw CoveyError(.invalid, "group \(name) does not exist", remedy: "groupadd --system \(name)")
        }
        return entry.pointee.gr_gid
    }

    /// What the environment says of the configuration.
    static func environment() -> [String: String] {
        var found: [String: String] = [:]
        for name in SettingKey.allCases.map(\.environmentVariable) + ["COVEY_ROOT", "COVEY_CONFIG"] {
            if let value = getenv(name) { found[name] = String(cString: value) }
        }
        return found
    }
}

extension ConfigurationReading {
    /// What stands in a configuration.
    init(_ resolved: ResolvedConfiguration) {
        let configuration = resolved.configuration
        func values(live: Bool) -> [String: String] {
            let found = resolved.settings.filter { SettingKey(rawValue: $0.key)?.isLive == live }
            return Dictionary(found.map { ($0.key, $0.value) }) { first, _ in first }
        }
        var fixed: [String: String] = values(live: false)
        // The shown value would hide a new token.
        fixed[SettingKey.alertsWebhook.rawValue] = configuration.alertsWebhook?.secret
        self.init(
            live: values(live: true), fixed: fixed, logLevel: configuration.logLevel,
            cpus: configuration.cpus, memory: configuration.memory, rateLimit: configuration.rateLimit)
    }
}

/// The folder that this program lies in.
struct ProgramFolder {
    let folder: String

    static var current: ProgramFolder {
        var buffer = [CChar](repeating: 0, count: 4096)
        let count = readlink("/proc/self/exe", &buffer, buffer.count - 1)
        let path = String(decoding: buffer.prefix(max(count, 0)).map { UInt8(bitPattern: $0) }, as: UTF8.self)
        let end = path.lastIndex(of: "/") ?? path.startIndex
        return ProgramFolder(folder: String(path[..<end]))
    }

    func path(_ name: String) -> String { "\(folder)/\(name)" }

    /// The guest agent, without symbols where there is one: the smaller it is, the sooner a machine is up.
    var guest: String {
        let stripped = path("covey-guest.stripped")
        return access(stripped, R_OK) == 0 ? stripped : path("covey-guest")
    }
}
