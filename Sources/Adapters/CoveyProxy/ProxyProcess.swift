package import CoveyModel
package import CoveyNetwork
package import CoveySupervisor
package import CoveySystem
internal import Glibc

/// The daemon's side of the egress proxy. The guard runs the process, so its connections outlive the daemon.
///
/// After an upgrade, a new proxy takes the new connections, and the old one runs until it has none.
package actor ProxyProcess: EgressProxy, ConnectionSource {
    private typealias Slot = ProxyInstance.Slot

    private static let limit = Duration.seconds(20)

    private let supervisor: any ProcessSupervisor
    private let directory: String
    private let user: UInt32
    private let reactor: Reactor
    private let pool = BlockingPool("covey-proxy")
    private let turns = Turns<Int>()
    private let started = Signal()
    private var hasLooked = false
    private var instances: [Slot: ProxyInstance] = [:]
    private var logs: [MachineID: ConnectionLog] = [:]

    /// - Parameter directory: For its control socket and its error log.
    package init(supervisor: any ProcessSupervisor, directory: String, user: UInt32, reactor: Reactor) {
        self.supervisor = supervisor
        self.directory = directory
        self.user = user
        self.reactor = reactor
    }

    private var current: ProxyInstance? { instances.values.first { !$0.isOutdated } }

    package func machines() async -> Set<MachineID> {
        // A failure recurs in ``apply(_:trust:)``, which reports it.
        if !hasLooked { try? await turns.run(0) { @Sendable in try await self.adopt() } }
        return Set(instances.values.flatMap(\.reply.machines))
    }

    package func apply(_ machines: [MachineID: ProxiedMachine], trust: ProxyTrust) async throws -> ProxyRouting? {
        try await turns.run(0) { @Sendable in try await self.reconcile(machines, trust) }
    }

    package func waitForFailure() async throws {
        var starts = started.subscribe().makeAsyncIterator()
        repeat {
            guard let watched = current else { continue }
            do { _ = try await supervisor.waitForExit(watched.slot.name) } catch let error as CoveyError
                where error.code == .notFound
            {
                // It has been stopped meanwhile.
            }
            guard current?.pid == watched.pid else { continue }
            instances[watched.slot] = nil
            hasLooked = false
            return
        } while await starts.next(isolation: self) != nil
        throw CancellationError()
    }

    package func takeRecords() async -> [MachineID: [ConnectionRecord]] {
        // It fails only if it is cancelled.
        try? await turns.run(0) { @Sendable in await self.poll() }
        return exchange(&logs, with: [:]).mapValues(\.records)
    }

    /// Ends the proxies that have outlived their daemon and their VMs.
    package static func stop(in directory: String) async throws {
        let reactor = try Reactor()
        defer { reactor.shutdown() }
        for slot in Slot.all {
            do { _ = try await send(ProxyRequest(stops: true), to: slot.socket(in: directory), reactor) } catch let
                error as SystemError
                where error.isErrno(ENOENT) || error.isErrno(ECONNREFUSED)
            {
                continue
            }
        }
    }

    private func reconcile(_ machines: [MachineID: ProxiedMachine], _ trust: ProxyTrust) async throws -> ProxyRouting? {
        try await adopt()
        for slot in instances.keys {
            do {
                try await update(slot, machines, trust)
                let isDone = instances[slot].map { $0.isRetired && $0.reply.isIdle } ?? true
                if !machines.isEmpty, !isDone { continue }
            } catch { try Task.checkCancellation() }
            try await stop(slot)
        }
        guard !machines.isEmpty else { return nil }
        if current == nil { try await start(machines, trust) }
        guard var routing = current.map({ ProxyRouting($0.reply.ports) }) else { return nil }
        routing.forwardPort = trust.httpProxy?.port
        for slot in Slot.all {
            guard let instance = instances[slot], instance.isOutdated else { continue }
            instances[slot]?.isRetired = true
            routing.draining.append(instance.reply.ports)
        }
        return routing
    }

    private func update(_ slot: Slot, _ machines: [MachineID: ProxiedMachine], _ trust: ProxyTrust) async throws {
        guard let instance = instances[slot] else { return }
        let share = instance.share(of: machines)
        guard let request = instance.request(for: share, trust: trust) else { return }
        try await ask(slot, request)
        instances[slot]?.machines = share
        instances[slot]?.trust = trust
    }

    /// A proxy that does not reply keeps its records.
    private func poll() async { for slot in instances.keys { _ = try? await ask(slot, ProxyRequest()) } }

    /// Takes over the proxies of earlier daemons, or removes what is left of them.
    private func adopt() async throws {
        guard !hasLooked else { return }
        for process in try await supervisor.processes() {
            guard let slot = Slot.all.first(where: { $0.name == process.name }), instances[slot] == nil else {
                continue
            }
            do { try await attach(slot, process.identity.pid) } catch {
                try Task.checkCancellation()
                try await stop(slot)
            }
        }
        hasLooked = true
    }

    private func attach(_ slot: Slot, _ pid: Int32) async throws {
        let reply = try await ask(slot, ProxyRequest())
        let inodes = ["self", "\(pid)"].map { process in
            var facts = stat()
            return stat("/proc/\(process)/exe", &facts) == 0 ? facts.st_ino : nil
        }
        let isOutdated = Set(inodes.compactMap(\.self)).count > 1
        instances[slot] = ProxyInstance(slot: slot, pid: pid, isOutdated: isOutdated, reply: reply)
        started.notify()
    }

    /// If all slots are in use, one outdated proxy loses its connections.
    private func start(_ machines: [MachineID: ProxiedMachine], _ trust: ProxyTrust) async throws {
        let slot = Slot.all.first { instances[$0] == nil } ?? Slot(number: 1)
        if instances[slot] != nil { try await stop(slot) }
        do {
            try await attach(slot, spawn(slot).identity.pid)
            try await update(slot, machines, trust)
        } catch {
            try await stop(slot)
            throw CoveyError(
                .failure, "the egress proxy did not start", remedy: "see \(slot.log(in: directory))", cause: error)
        }
    }

    private func spawn(_ slot: Slot) async throws -> SupervisedProcess {
        // The binary is passed as a descriptor, because the proxy's user may be unable to reach its path.
        let descriptors = try await pool.run { [socket = slot.socket(in: directory)] in
            try removeFile(socket)
            return [
                PassedDescriptor(SharedDescriptor(try listenUnix(socket)), as: ProxyProgram.control),
                PassedDescriptor(SharedDescriptor(try openFile("/proc/self/exe", .readOnly)), as: 4),
            ]
        }
        let request = SpawnRequest(
            name: slot.name, arguments: ["/proc/self/fd/4", ProxyProgram.argument],
            environment: ["SWIFT_BACKTRACE": "enable=no"], user: user,
            descriptors: descriptors, errorLog: slot.log(in: directory), isolatesNetwork: false,
            limits: ResourceLimits(memory: .mebibytes(2048), tasks: 512))
        return try await withWorkDeadline(Self.limit, "starting the egress proxy") { [supervisor] in
            try await supervisor.spawn(request)
        }
    }

    private func stop(_ slot: Slot) async throws {
        instances[slot] = nil
        let hadLooked = exchange(&hasLooked, with: false)
        try await withWorkDeadline(Self.limit, "stopping the egress proxy") { [supervisor] in
            guard try await supervisor.processes().contains(where: { $0.name == slot.name }) else { return }
            try await supervisor.kill(slot.name)
            _ = try await supervisor.waitForExit(slot.name)
            try await supervisor.forget(slot.name)
        }
        try await pool.run { [socket = slot.socket(in: directory)] in try removeFile(socket) }
        hasLooked = hadLooked
    }

    @discardableResult
    private func ask(_ slot: Slot, _ request: ProxyRequest) async throws -> ProxyReply {
        let reply = try await Self.send(request, to: slot.socket(in: directory), reactor)
        instances[slot]?.reply = reply
        for (machine, records) in reply.records {
            for record in records { logs[machine, default: ConnectionLog()].add(record) }
        }
        return reply
    }

    private static func send(_ request: ProxyRequest, to socket: String, _ reactor: Reactor) async throws -> ProxyReply
    {
        try await withWorkDeadline(limit, "asking the egress proxy") {
            let stream = try await ByteStream.connect(to: socket, reactor: reactor)
            try await stream.send(request)
            return try await stream.receive(ProxyReply.self)
        }
    }
}
