internal import CCovey
package import CoveyGuestProtocol
package import CoveyModel
package import CoveySystem
internal import Glibc

/// The agent's duties as PID 1 of a machine, or beside its image's own init.
package final class MachineInit: MachineDuties {
    private enum Role { case waiting, plain, besideInit }

    private let loop: EventLoop
    private var role = Role.waiting
    private var signals: Int32 = -1
    private var shutdownWatch: SystemdShutdownWatch?
    private var network: GuestNetwork?
    private var hostname: String?
    private var resolverOptions: ResolverOptions?
    private var resolver: LoopbackResolver?
    private var notification: InitNotification?
    private let programs = ProgramHold()
    /// Whether what runs has still to be told that the machine is another one.
    private var isNews = false
    /// Whether the host can take back nothing of its memory.
    private var sharesMemory = false

    package private(set) var trust: GuestTrust?
    /// Serves programs; set before ``begin()``.
    package weak var server: AgentServer?

    /// Makes the duties of the process that the loop runs in.
    /// - Parameter besideInit: What the agent before this one was told, where an image's init is PID 1 already.
    package init(loop: EventLoop, besideInit: GuestConfiguration? = nil) {
        self.loop = loop
        guard let besideInit else { return }
        role = .besideInit
        trust = GuestTrust(loop: loop)
        network = besideInit.network
        hostname = besideInit.hostname
        resolverOptions = besideInit.runtime?.resolver
    }

    /// Begins to reap and to hear signals.
    package func begin() throws(SystemError) {
        let first = covey_first_realtime_signal()
        let numbers = [
            SIGCHLD, SIGTERM, SIGINT, SIGUSR1, SIGUSR2, SIGHUP, SIGQUIT, SIGWINCH, SIGPWR, first + 3, first + 4,
            first + 5, Membership.killSignal,
        ]
        signals = try check("signalfd") { covey_signal_descriptor(numbers, numbers.count) }
        if getpid() == 1, KernelArguments.own.endsByReset {
            attempt { () throws(SystemError) in _ = try check("reboot", "Ctrl-Alt-Del") { covey_take_ctrl_alt_del() } }
        }
        try loop.add(signals, .readable) { [weak self] _ in self?.hearSignals() }
        if role == .besideInit {
            attempt { () throws(SystemError) in
                shutdownWatch = try .start(on: loop) { [weak self] in self?.server?.announce($0) }
            }
            try notification?.listen(on: loop) { [weak self] in self?.server?.initIsReady() }
        }
    }

    private func hearSignals() {
        let first = covey_first_realtime_signal()
        while case let number = covey_next_signal(signals), number > 0 {
            switch number {
            case SIGCHLD:
                reapAll()
                server?.stopping?.advance()
            case _ where role == .besideInit: if number == SIGTERM { server?.announce(.goingDown) }
            case SIGINT where KernelArguments.own.endsByReset:
                server?.shutDown(.powerOff, grace: .seconds(5), reason: "power button")
            case Membership.killSignal: server?.shutDown(.powerOff, grace: .zero, reason: "host")
            case SIGTERM, SIGINT, first + 5: server?.shutDown(.reboot, grace: .seconds(5), reason: "guest")
            case SIGUSR1, SIGUSR2, SIGPWR, first + 3, first + 4:
                server?.shutDown(.powerOff, grace: .seconds(5), reason: "guest")
            case _: server?.command?.signalProcess(number)
            }
        }
    }

    private func reapAll() {
        while case let pid = covey_next_ended_child(), pid > 0 {
            _ = server?.reapProgram(pid)
            if pid == Membership.current?.keeper { Membership.current = nil }
            // Whoever took it: one that stayed would come up here for ever, and one that is gone is no error.
            var code: Int32 = 0
            var signal: Int32 = 0
            _ = covey_guest_reap(pid, &code, &signal)
        }
    }

    package var initSpeaks: Bool { notification != nil }

    package func configure(_ configuration: GuestConfiguration) throws(CoveyError) -> Bool {
        if case .imageInit(let path) = configuration.purpose, access(path, X_OK) != 0 {
            throw CoveyError(
                .notFound, "the image's init \(path) cannot be executed: \(String(cString: strerror(errno)))",
                remedy: "specify a command to run instead")
        }
        if let identity = configuration.identity { try MachineIdentity.renew(identity) }
        if let clock = configuration.clock { try setClock(clock) }
        let hasInit = if case .imageInit = configuration.purpose { true } else { false }
        guard !hasInit || configuration.limits == nil else {
            throw CoveyError(
                .unsupported, "an image's own init cannot be confined", remedy: "specify a command to run instead")
        }
        try ReadOnlyInit.check(configuration)
        try MountLayout.build(configuration, hasInit: hasInit)
        makeWorkingDirectories(configuration)
        attempt(MachineNetwork.loopback)
        resolverOptions = configuration.runtime?.resolver
        try change(configuration.network, hostname: configuration.hostname)
        installTrust(configuration)
        if !hasInit { KernelParameters.setContainerDefaults() }
        try KernelParameters.set(configuration.runtime?.sysctls ?? [:])
        // The machine's purpose does not wait for it; an agent beside an init goes on with this loop.
        loop.after(.seconds(1)) { [weak self] in self?.tellFreeMemory() }
        try GivenFiles.write(configuration.files)
        try SecretFiles.install(configuration.secrets.files)
        do throws(SystemError) {
            if let path = configuration.runtime?.dockerSocket { try GuestAccept.listen(at: .socket(path)) }
            if configuration.runtime?.readOnlyRoot == true { try MountLayout.setRoot(readOnly: true) }
            let isConfined: Bool =
                configuration.startsConfined && configuration.runtime?.confinement?.privileged != true
            if isConfined, Membership.current == nil { try ModuleLoader.setApart() }
        } catch { throw error.coveyError }
        switch configuration.purpose {
        case .program, .idle:
            role = .plain
            // The agent of a member has the keeper's protection from the OOM killer.
            return Membership.current != nil
        case .imageInit(let path):
            var settled = configuration
            settled.files = []
            settled.secrets.publicRoots = []
            try handOver(to: path, settled)
            return true
        }
    }

    package func setNetwork(_ network: GuestNetwork, hostname: String?) throws(CoveyError) {
        try change(network, hostname: hostname)
    }

    package func setSecrets(_ secrets: GuestSecrets) throws(CoveyError) {
        trust?.offer(publicRoots: secrets.publicRoots)
        trust?.update(secrets.certificates)
        try SecretFiles.install(secrets.files)
    }

    private func installTrust(_ configuration: GuestConfiguration) {
        let secrets = configuration.secrets
        trust = GuestTrust(loop: loop)
        trust?.offer(publicRoots: secrets.publicRoots)
        trust?.installLater(secrets.certificates.isEmpty ? configuration.certificates : secrets.certificates)
        let environment = configuration.image.environment.merging(configuration.environment) { $1 }
        let prepare: () -> Void = { [trust] in
            _ = trust?.prepare(["PATH": defaultSearchPath].merging(environment) { $1 })
        }
        if configuration.runtime?.readOnlyRoot == true {
            prepare()
        } else if configuration.purpose == .idle {
            // While the host tells its client that the VM is ready.
            loop.post { [loop] in loop.after(.milliseconds(1), prepare) }
        }
    }

    /// Sets name, interfaces and files. What cannot be set at all is an error, and leaves the files as they were.
    private func change(_ wanted: GuestNetwork?, hostname name: String?) throws(CoveyError) {
        if let name, name != hostname {
            if sethostname(name, name.utf8.count) != 0 { throw SystemError("sethostname", name).coveyError }
            hostname = name
        }
        if let wanted {
            try MachineNetwork.apply(wanted, replacing: network)
            network = wanted
            NetworkServices.tell(wanted)
            attempt { () throws(SystemError) in try updateResolver(for: wanted) }
        }
        NetworkFiles.write(hostname: hostname, network, resolverOptions)
    }

    /// A member in another's network namespace has no interfaces, and uses that one's resolver.
    private func updateResolver(for network: GuestNetwork) throws(SystemError) {
        guard let options = resolverOptions, options.onLoopback, !network.interfaces.isEmpty else { return }
        if resolver == nil { resolver = try LoopbackResolver(servers: options.servers, loop: loop) }
        resolver?.gateway = network.resolvers.first
    }

    package func setClock(_ time: Timestamp) throws(CoveyError) {
        if covey_set_clock(time.milliseconds) != 0 { throw SystemError("clock_settime").coveyError }
    }

    package func slewClock(to time: Timestamp) -> Bool { GuestClock.slew(to: time) }

    package func hold() throws(CoveyError) { try programs.hold(besideInit: role == .besideInit) }

    package func reseed(_ seed: [UInt8]) {
        if !seed.isEmpty, covey_reseed(seed, seed.count) != 0 { agentLog("\(SystemError("reseed"))") }
    }

    package func become(_ copy: GuestCopy) throws(CoveyError) {
        // One without a network has not that of its source either.
        try change(copy.network ?? network.map { _ in GuestNetwork() }, hostname: copy.hostname)
        do throws(SystemError) { try StaleConnections.end(peers: copy.peers) } catch {
            // They are of no use, and whoever waits for them notices by itself.
            agentLog("cannot reset connections inherited from the source VM: \(error)")
        }
        // No process sees the root while it is writable, since all are frozen.
        let isReadOnly = access("/", W_OK) != 0
        if isReadOnly { attempt { () throws(SystemError) in try MountLayout.setRoot(readOnly: false) } }
        defer { if isReadOnly { attempt { () throws(SystemError) in try MountLayout.setRoot(readOnly: true) } } }
        if !copy.isItself { try MachineIdentity.renew(copy.identity, patience: .seconds(3)) }
        isNews = true
    }

    package func rename(as copy: GuestCopy) throws(CoveyError) {
        // The interfaces are unchanged, so only the files need the new names.
        network = copy.network ?? network
        try change(nil, hostname: copy.hostname)
    }

    package func letGo(sharesMemory: Bool) {
        if isNews { NetworkServices.hangUp() }
        programs.release()
        // Moving a process waits for the kernel's RCU, which need not delay the reply.
        loop.post { [programs] in programs.ungroup() }
        if isNews { NetworkServices.reload() }
        isNews = false
        self.sharesMemory = sharesMemory
        // Nobody who waits for the machine to go on is to wait for this.
        loop.after(.seconds(1)) { [weak self] in
            if self?.sharesMemory == false { TemplateBoot.restoreBalloon() }
            self?.tellFreeMemory()
        }
    }

    /// Has the kernel tell what is free where the host can take it. Looks again, since a driver that is being loaded or
    /// unbound just now changes that afterwards.
    private func tellFreeMemory(looks: Int = 3) {
        if let member = Membership.current, member.keeper == nil { return }
        // Firecracker takes pages back from a shared template too, and cannot reset a balloon that was unbound.
        FreeMemory.tell(!sharesMemory || KernelArguments.own.endsByReset)
        guard looks > 1 else { return }
        loop.after(.seconds(3)) { [weak self] in self?.tellFreeMemory(looks: looks - 1) }
    }

    /// Creates the working directories of the image and the command. A failure shows when a process starts there.
    private func makeWorkingDirectories(_ configuration: GuestConfiguration) {
        var paths = [configuration.runtime?.workingDirectory ?? configuration.image.workingDirectory]
        if case .program(let program) = configuration.purpose { paths.append(program.workingDirectory) }
        for case let path? in paths {
            attempt { () throws(SystemError) in try makeFolder(resolvedPath(path), mode: 0o755) }
        }
    }

    // MARK: an image's own init

    /// Forks twice: PID 1 becomes the image's init, its child keeps an agent alive, and the agent goes on in the
    /// child's child.
    private func handOver(to path: String, _ configuration: GuestConfiguration) throws(CoveyError) {
        guard getpid() == 1 else {
            throw CoveyError(
                .conflict, "the image's init already failed to execute during this boot", remedy: "restart the VM")
        }
        do throws(SystemError) {
            if configuration.readiness == .initSystem, InitNotification.speaks(path) {
                attempt { () throws(SystemError) in notification = try InitNotification() }
            }
            if KernelArguments.own.endsByReset, InitNotification.speaks(path) {
                attempt { () throws(SystemError) in try SystemdEnd().prepare() }
            }
            if configuration.runtime?.readOnlyRoot == true { try ReadOnlyInit.prepare() }
            let trusted = trust?.prepareInit() ?? []
            var ends: [Int32] = [-1, -1]
            try check("pipe2") { covey_pipe2(&ends, O_CLOEXEC) }
            let result = FileDescriptor(owning: ends[0])
            let told = FileDescriptor(owning: ends[1])
            let child = try check("fork") { covey_fork() }
            if child > 0 {
                var environment = ["HOME=/", "TERM=linux", "PATH=\(defaultSearchPath)"] + trusted
                if notification != nil { environment.append("NOTIFY_SOCKET=\(InitNotification.path)") }
                withStrings([path]) { arguments in
                    withStrings(environment) { environment in _ = covey_become(path, arguments, environment) }
                }
                let failure = SystemError("execve", path)
                attempt { () throws(SystemError) in try writeAll(told.raw, [UInt8(clamping: failure.errno)]) }
                covey_guest_reap_for_ever()
            }
            _ = setsid()
            covey_mark_for_final_kill()
            attempt { () throws(SystemError) in
                let score = try openFile("/proc/self/oom_score_adj", .writeOnly)
                try writeAll(score.raw, Array("-1000".utf8))
            }
            let agent = try check("fork") { covey_fork() }
            if agent > 0 { keepAgent(agent, configuration) }
            role = .besideInit
            // A signalfd in an epoll reports to the process that added it.
            loop.remove(signals)
            close(signals)
            try begin()
            try told.close()
            if let failure = try readSome(result.raw), let number = failure.first {
                throw SystemError("execve", path, errno: Int32(number))
            }
        } catch {
            role = .waiting
            throw error.coveyError
        }
    }

    /// Sees to it that there is an agent: one that ends is followed by a new one, from the memory of this process.
    private func keepAgent(_ first: Int32, _ configuration: GuestConfiguration) -> Never {
        // Above all the channel, which only one process may have open.
        _ = covey_close_inherited()
        var agent = first
        while true {
            if agent > 0 {
                _ = covey_await_child(agent)
                agentLog("the agent exited; restarting it")
            }
            // An agent that cannot live is not to eat the machine.
            usleep(200_000)
            agent = covey_fork()
            guard agent != 0 else {
                Agent.takeOver(configuration)
                exit(1)
            }
        }
    }

    // MARK: going down

    package func beginShutdown(_ how: GuestShutdown) -> Bool {
        switch role {
        case .waiting, .plain: return true
        // What was announced stands.
        case .besideInit: return !askInit(KernelArguments.own.endsByReset ? .reboot : how)
        }
    }

    package func flush(then done: @escaping () -> Void) { BackgroundWork.sync(on: loop, then: done) }

    package func signalAll(_ signal: Int32) {
        if let member = Membership.current {
            for process in member.processes { _ = kill(process, signal) }
        } else if role == .plain {
            _ = kill(-1, signal)
        }
    }

    package var hasProcesses: Bool {
        if let member = Membership.current { return !member.processes.isEmpty }
        return role == .plain && covey_has_children() != 0
    }

    /// Asks the image's init in its own way. Returns false where none is known.
    private func askInit(_ how: GuestShutdown) -> Bool {
        let reboots = how == .reboot
        let comm = ((try? readText("/proc/1/comm")) ?? "").trimmed
        if comm == "systemd" { return kill(1, covey_first_realtime_signal() + (reboots ? 5 : 4)) == 0 }
        var target = [CChar](repeating: 0, count: 4096)
        let length = readlink("/proc/1/exe", &target, target.count - 1)
        let executable = String(decoding: target.prefix(max(0, length)).map(UInt8.init(bitPattern:)), as: UTF8.self)
        if executable.hasSuffix("/busybox") { return kill(1, reboots ? SIGTERM : SIGUSR2) == 0 }
        let request = GuestExecRequest(
            id: "shutdown", program: Program(arguments: [reboots ? "reboot" : "poweroff"]), overflow: .dropOldest)
        do throws(LaunchFailure) {
            let launched = try launch(request, ProgramDefaults(resetsOOMScore: true))
            for descriptor in [launched.output, launched.error ?? -1, launched.pidfd] where descriptor >= 0 {
                close(descriptor)
            }
            return true
        } catch {
            agentLog("\(error.exit)")
            return false
        }
    }

    package func end(_ how: GuestShutdown) {
        Membership.current?.leave()
        if role != .waiting {
            _ = kill(-1, SIGKILL)
            reapAll()
        }
        sync()
        MachineDisks.settle()
        if role != .besideInit {
            attempt { () throws(SystemError) in
                try mountFileSystem("none", nil, "/", COVEY_MOUNT_REMOUNT | COVEY_MOUNT_READ_ONLY)
            }
        }
        MachineInit.endMachine(how)
    }

    /// Ends the machine in the way that its VMM takes for an end; returns only where that fails.
    static func endMachine(_ how: GuestShutdown) {
        _ = covey_end_machine(how == .reboot || KernelArguments.own.endsByReset ? 1 : 0)
        agentLog("\(SystemError("reboot"))")
    }
}
