package import CoveyModel
package import CoveyNetwork
package import CoveySupervisor
package import CoveySystem
internal import Glibc

/// The daemon's side of the egress proxy. The guard runs the process, so its connections outlive the daemon.
package actor ProxyProcess: EgressProxy, ConnectionSource {
    private static let name = "egress-proxy"
    private static let limit = Duration.seconds(20)

    private struct Running {
        let pid: Int32
        /// Whether it runs another binary than the daemon.
        let isOutdated: Bool
        var reply: ProxyReply
        /// What this daemon has sent it.
        var machines: [MachineID: ProxiedMachine] = [:]
        var trust: ProxyTrust?
    }

    private let supervisor: any ProcessSupervisor
    private let directory: String
    private let user: UInt32
    private let reactor: Reactor
    private let pool = BlockingPool("covey-proxy")
    private let turns = Turns<Int>()
    private let started = Signal()
    private var hasLooked = false
    private var running: Running?
    private var logs: [MachineID: ConnectionLog] = [:]

    /// - Parameter directory: For its control socket and its error log.
    package init(supervisor: any ProcessSupervisor, directory: String, user: UInt32, reactor: Reactor) {
        self.supervisor = supervisor
        self.directory = directory
        self.user = user
        self.reactor = reactor
    }

    package func machines() async -> Set<MachineID> {
        // A failure recurs in ``apply(_:trust:)``, which reports it.
        if !hasLooked { try? await turns.run(0) { @Sendable in try await self.adopt() } }
        return running?.reply.machines ?? []
    }

    package func apply(_ machines: [MachineID: ProxiedMachine], trust: ProxyTrust) async throws -> ProxyPorts? {
        try await turns.run(0) { @Sendable in try await self.reconcile(machines, trust) }
    }

    package func waitForFailure() async throws {
        var starts = started.subscribe().makeAsyncIterator()
        repeat {
            guard let pid = running?.pid else { continue }
            do { _ = try await supervisor.waitForExit(Self.name) } catch let error as CoveyError
                where error.code == .notFound
            {
                // It has been stopped meanwhile.
            }
            guard running?.pid == pid else { continue }
            running = nil
            hasLooked = false
            return
        } while await starts.next(isolation: self) != nil
        throw CancellationError()
    }

    package func takeRecords() async -> [MachineID: [ConnectionRecord]] {
        // A proxy that does not reply keeps its records.
        try? await turns.run(0) { @Sendable in try await self.poll() }
        return exchange(&logs, with: [:]).mapValues(\.records)
    }

    /// Ends a proxy that has outlived its daemon and its VMs.
    package static func stop(in directory: String) async throws {
        let reactor = try Reactor()
        defer { reactor.shutdown() }
        do { _ = try await send(ProxyRequest(stops: true), in: directory, reactor) } catch let error as SystemError
            where error.isErrno(ENOENT) || error.isErrno(ECONNREFUSED)
        {
            return
        }
    }

    private func reconcile(_ machines: [MachineID: ProxiedMachine], _ trust: ProxyTrust) async throws -> ProxyPorts? {
        try await adopt()
        if let current = running {
            do {
                if current.isOutdated { try await poll() }
                try await update(machines, trust)
                if !machines.isEmpty, let reply = running?.reply, !current.isOutdated || !reply.isIdle {
                    return reply.ports
                }
            } catch { try Task.checkCancellation() }
            try await stop()
        }
        guard !machines.isEmpty else { return nil }
        do {
            try await start()
            try await update(machines, trust)
        } catch {
            try await stop()
            throw CoveyError(
                .failure, "the egress proxy did not start", remedy: "see \(directory)/proxy.log", cause: error)
        }
        return running?.reply.ports
    }

    private func update(_ machines: [MachineID: ProxiedMachine], _ trust: ProxyTrust) async throws {
        guard let current = running else { return }
        let request = ProxyRequest(
            trust: trust == current.trust ? nil : trust,
            changed: machines.filter { current.machines[$0.key] != $0.value },
            removed: Array(current.reply.machines.subtracting(machines.keys)))
        guard request.trust != nil || !request.changed.isEmpty || !request.removed.isEmpty else { return }
        try await ask(request)
        running?.machines = machines
        running?.trust = trust
    }

    private func poll() async throws { if running != nil { try await ask(ProxyRequest()) } }

    /// Takes over the proxy of an earlier daemon, or removes what is left of one.
    private func adopt() async throws {
        guard !hasLooked else { return }
        if let process = try await supervisor.processes().first(where: { $0.name == Self.name }) {
            do { try await attach(process.identity.pid) } catch {
                try Task.checkCancellation()
                try await stop()
            }
        }
        hasLooked = true
    }

    private func attach(_ pid: Int32) async throws {
        let reply = try await ask(ProxyRequest())
        let inodes = ["self", "\(pid)"].map { process in
            var facts = stat()
            return stat("/proc/\(process)/exe", &facts) == 0 ? facts.st_ino : nil
        }
        running = Running(pid: pid, isOutdated: Set(inodes.compactMap(\.self)).count > 1, reply: reply)
        started.notify()
    }

    private func start() async throws { try await attach(spawn().identity.pid) }

    private func spawn() async throws -> SupervisedProcess {
        // The binary is passed as a descriptor, because the proxy's user may be unable to reach its path.
        let descriptors = try await pool.run { [socket = Self.socket(in: directory)] in
            try removeFile(socket)
            return [
                PassedDescriptor(SharedDescriptor(try listenUnix(socket)), as: ProxyProgram.control),
                PassedDescriptor(SharedDescriptor(try openFile("/proc/self/exe", .readOnly)), as: 4),
            ]
        }
        let request = SpawnRequest(
            name: Self.name, arguments: ["/proc/self/fd/4", ProxyProgram.argument],
            environment: ["SWIFT_BACKTRACE": "enable=no"], user: user,
            descriptors: descriptors, errorLog: "\(directory)/proxy.log", isolatesNetwork: false,
            limits: ResourceLimits(memory: .mebibytes(2048), tasks: 512))
        return try await withDeadline(Self.limit, "starting the egress proxy") { [supervisor] in
            try await supervisor.spawn(request)
        }
    }

    private func stop() async throws {
        running = nil
        hasLooked = false
        try await withDeadline(Self.limit, "stopping the egress proxy") { [supervisor] in
            guard try await supervisor.processes().contains(where: { $0.name == Self.name }) else { return }
            try await supervisor.kill(Self.name)
            _ = try await supervisor.waitForExit(Self.name)
            try await supervisor.forget(Self.name)
        }
        try await pool.run { [socket = Self.socket(in: directory)] in try removeFile(socket) }
        hasLooked = true
    }

    @discardableResult
    private func ask(_ request: ProxyRequest) async throws -> ProxyReply {
        let reply = try await Self.send(request, in: directory, reactor)
        running?.reply = reply
        for (machine, records) in reply.records {
            for record in records { logs[machine, default: ConnectionLog()].add(record) }
        }
        return reply
    }

    private static func socket(in directory: String) -> String { "\(directory)/proxy.sock" }

    private static func send(_ request: ProxyRequest, in directory: String, _ reactor: Reactor) async throws
        -> ProxyReply
    {
        try await withDeadline(limit, "asking the egress proxy") {
            let stream = try await ByteStream.connect(to: socket(in: directory), reactor: reactor)
            try await stream.send(request)
            return try await stream.receive(ProxyReply.self)
        }
    }
}
