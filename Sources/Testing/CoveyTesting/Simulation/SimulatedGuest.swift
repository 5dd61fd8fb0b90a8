package import CoveyGuestProtocol
package import CoveyModel
internal import CoveyVMM
internal import Synchronization

/// What goes on inside a simulated machine; it lives in the process, not in a daemon.
///
/// Programs are words: `sleep` runs until it is signalled, `exit N` ends at once, `say TEXT` writes a line and ends,
/// `deaf` runs and ignores the stop signal, and `hang` also keeps its guest from shutting down when it is killed.
struct SimulatedGuest: Sendable {
    var booted = false
    var configured = false
    var hostname: String?
    var network: GuestNetwork?
    var ports: [ListeningPort] = []
    var execs: [String: Exec] = [:]
    var end: RunEnd?
    var grown: [String: ByteCount] = [:]
    var identity: String?
    var probe: Probe?
    var health: GuestHealth?
    var silent = false
    var clock: Timestamp?
    var held = false
    /// Whether it has writes that are not on its disks yet.
    var isDirty = false
    /// What it was told when it went on last.
    var sharesMemory = false
    /// Where disks are seen, by their serials.
    var mounts: [String: GuestMount] = [:]
    /// The serials of disks that a program uses.
    var busy: Set<String> = []

    struct Exec: Sendable {
        var output: [UInt8] = []
        var exit: GuestExit?
        var deaf = false
        var hangs = false
    }

    mutating func start(_ id: String, _ program: Program) {
        guard execs[id] == nil else { return }
        var exec = Exec()
        switch program.arguments.first {
        case "exit": exec.exit = .exited(Int32(program.arguments.dropFirst().first ?? "") ?? 0)
        case "say":
            exec.output = Array((program.arguments.dropFirst().joined(separator: " ") + "\n").utf8)
            exec.exit = .exited(0)
        case "sleep": break
        case "deaf": exec.deaf = true
        case "hang": (exec.deaf, exec.hangs) = (true, true)
        case let other: exec.exit = .notStarted(code: 127, message: "\(other ?? "") not found")
        }
        execs[id] = exec
    }
}

extension SimulatedHost {
    /// Keeps a guest as it is. Returns its number; nil where there is none.
    func keep(_ name: String) -> Int? {
        guard let guest = processes[name]?.guest else { return nil }
        return Self.keptGuests.withLock { guests in
            guests.append(guest)
            return guests.count - 1
        }
    }

    /// A guest as it was kept.
    func kept(_ number: Int) -> SimulatedGuest? {
        Self.keptGuests.withLock { $0.indices.contains(number) ? $0[number] : nil }
    }

    /// Ends a guest's program; the guest goes on until somebody has taken the end in.
    package func finishProgram(_ name: String, _ exit: GuestExit) {
        change { $0.processes[name]?.guest.execs[mainExecID]?.exit = exit }
    }

    /// What a guest did for its processes and their data.
    package enum GuestStep: Hashable, Sendable { case stopSignal, flush }

    /// Has a VM's guest write to its disks without syncing them.
    package func write(in machine: MachineID) {
        change { state in
            for (name, process) in state.processes where process.plan.machine == machine {
                state.processes[name]?.guest.isDirty = true
            }
        }
    }

    /// The stop signals of a VM's guests, and their flushes of what ``write(in:)`` left.
    package func guestSteps(_ machine: MachineID) -> [GuestStep] { state.withLock { $0.guestSteps[machine] ?? [] } }

    /// Lets a guest's programs listen.
    package func listen(_ name: String, on ports: [ListeningPort]) {
        change { $0.processes[name]?.guest.ports = ports }
    }

    /// The network that a guest was told of; nil before, and without one.
    package func guestNetwork(_ name: String) -> GuestNetwork? { processes[name]?.guest.network }

    /// The size that a file system of a guest has grown to, by its disk's serial; nil where it has not.
    package func guestDisk(_ name: String, _ serial: String) -> ByteCount? { processes[name]?.guest.grown[serial] }

    /// Where a guest sees a disk, by its serial; nil where it does not.
    package func guestMount(_ name: String, _ serial: String) -> GuestMount? { processes[name]?.guest.mounts[serial] }

    /// Lets a program of a guest use a disk, or end.
    package func use(_ name: String, _ serial: String, _ used: Bool = true) {
        change { state in
            if used {
                state.processes[name]?.guest.busy.insert(serial)
            } else {
                state.processes[name]?.guest.busy.remove(serial)
            }
        }
    }

    /// The identity that a guest was given at its start; nil where it kept its own.
    package func guestIdentity(_ name: String) -> String? { processes[name]?.guest.identity }

    /// The host name that a guest was told of; nil before.
    package func guestHostname(_ name: String) -> String? { processes[name]?.guest.hostname }

    /// Whether a guest's processes are frozen.
    package func guestIsFrozen(_ name: String) -> Bool { processes[name]?.guest.held == true }

    /// What a guest's probe has come to; told to its host, now and to each that comes.
    package func setHealth(_ name: String, _ health: GuestHealth) {
        change { $0.processes[name]?.guest.health = health }
        sessions.withLock { $0[name] }?.yield(.health(health))
    }

    /// Has a guest's agent tell its host something.
    package func say(_ name: String, _ event: GuestEvent) { sessions.withLock { $0[name] }?.yield(event) }

    /// Lets a guest's agent answer nothing any more, or again.
    package func silence(_ name: String, _ silent: Bool = true) {
        change { $0.processes[name]?.guest.silent = silent }
    }

    /// The probe that a guest was told; nil before, and for none.
    package func guestProbe(_ name: String) -> Probe? { processes[name]?.guest.probe }

    /// The time that a guest was told last.
    package func guestClock(_ name: String) -> Timestamp? { processes[name]?.guest.clock }

    /// Whether a guest was told that its memory is a template's.
    package func guestSharesMemory(_ name: String) -> Bool? { processes[name]?.guest.sharesMemory }

    /// Whether a guest's programs stand still.
    package func guestIsHeld(_ name: String) -> Bool? { processes[name]?.guest.held }

    /// Ends a guest from inside.
    package func end(_ name: String, _ end: RunEnd) {
        change { state in
            guard var process = state.processes[name], process.exit == nil else { return }
            process.guest.end = end
            process.exit = .exited(0)
            process.cpusRun = false
            state.processes[name] = process
            state.ledger.append(.ended(process.plan.machine, process.plan.runGeneration))
        }
    }
}

/// Reaches simulated guests.
package struct SimulatedConnector: GuestConnector {
    private let host: SimulatedHost

    /// A connector on a host.
    package init(_ host: SimulatedHost) { self.host = host }

    package func connect(to socket: String, deadline: Duration) async throws -> any GuestSession {
        let silent = CoveyError(.unavailable, "nobody listens on \(socket)")
        guard let name = host.processes.first(where: { $0.value.plan.guestSocket == socket })?.key else { throw silent }
        let runs = try await host.wait { processes -> Bool? in
            guard let process = processes[name], process.exit == nil else { return false }
            return process.cpusRun && !process.frozen ? true : nil
        }
        guard runs else { throw silent }
        return SimulatedSession(host, name)
    }
}

/// A session with a simulated guest.
package final class SimulatedSession: GuestSession {
    package let hello: GuestHello
    package let events: AsyncStream<GuestEvent>
    private let continuation: AsyncStream<GuestEvent>.Continuation
    private let host: SimulatedHost
    private let name: String
    private let watch: Task<Void, Never>

    init(_ host: SimulatedHost, _ name: String) {
        self.host = host
        self.name = name
        let process = host.processes[name]
        hello = GuestHello(
            abilities: [
                .exec, .clock, .shutdown, .mounts, .shares, .network, .figures, .growth, .identity, .health, .hold,
                .plugging, .fork, .copy, .warmUp, .flush, .secrets, .files, .confinement,
            ],
            agentVersion: "simulated", bootID: name,
            timings: GuestBootTimings(agentStarted: .milliseconds(1), rootMounted: .milliseconds(2)),
            configured: process?.guest.configured ?? false, hostname: process?.guest.hostname,
            held: process?.guest.held ?? false)
        let (events, continuation) = AsyncStream<GuestEvent>.makeStream()
        self.events = events
        self.continuation = continuation
        host.sessions.withLock { $0[name] = continuation }
        watch = Task {
            do { _ = try await host.wait { processes in processes[name]?.exit == nil ? nil : true } } catch {}
            continuation.yield(.ended(CoveyError(.unavailable, "the channel closed")))
            continuation.finish()
        }
    }

    deinit { watch.cancel() }

    private func guest<T>(_ body: (inout SimulatedGuest) throws -> T) throws -> T {
        var result: Result<T, any Error> = .failure(CoveyError(.unavailable, "the guest is gone"))
        host.change { state in
            guard var process = state.processes[name], process.exit == nil else { return }
            result = Result { try body(&process.guest) }
            state.processes[name] = process
        }
        return try result.get()
    }

    package func configure(_ configuration: GuestConfiguration) async throws -> GuestConfigured {
        try host.check("configure")
        let first = try guest { guest in
            if guest.configured { return false }
            guest.configured = true
            guest.hostname = configuration.hostname
            guest.network = configuration.network
            guest.identity = configuration.identity
            for mount in configuration.mounts { guest.mounts[mount.serial] = mount }
            if case .program(let program) = configuration.purpose { guest.start(mainExecID, program) }
            return true
        }
        if first { continuation.yield(.started) }
        return first ? .done : .already
    }

    package func start(_ request: GuestExecRequest) async throws {
        try guest { $0.start(request.id, request.program) }
    }

    package func attach(
        _ id: String, from: [GuestOutput: UInt64], acknowledgement: GuestAcknowledgement
    ) async throws -> any GuestExecStream {
        try host.check("attach")
        guard try guest({ $0.execs[id] != nil }) else { throw CoveyError.notFound("exec", id) }
        return SimulatedStream(host, name, id, from: Int(from[.standardOutput] ?? 0))
    }

    package func run(
        _ request: GuestExecRequest, acknowledgement: GuestAcknowledgement
    ) async throws -> any GuestExecStream {
        try await start(request)
        return try await attach(request.id, from: [:], acknowledgement: acknowledgement)
    }

    package func execs() async throws -> [GuestExecInfo] {
        try guest { $0.execs.map { GuestExecInfo(id: $0.key, exit: $0.value.exit) } }.sorted { $0.id < $1.id }
    }

    package func acknowledge(_ id: String) async throws {
        let main = try guest { guest in
            guard guest.execs[id]?.exit != nil else { throw CoveyError(.conflict, "exec \(id) runs") }
            return id == mainExecID
        }
        if main { host.end(name, .poweredOff) }
    }

    package func signal(_ id: String, _ number: Int32) async throws {
        try guest { guest in
            if guest.execs[id]?.exit == nil { guest.execs[id]?.exit = .signalled(number) }
        }
    }

    package func shutdown(_ how: GuestShutdown, grace: Duration) async throws {
        let running = try guest { $0.execs.values.filter { $0.exit == nil } }
        if grace > .zero { note(.stopSignal) }
        if running.contains(where: { grace > .zero ? $0.deaf : $0.hangs }) { return }
        try await flush(within: grace)
        switch how {
        case .powerOff:
            continuation.yield(.poweringOff(reason: "host"))
            host.end(name, .poweredOff)
        case .reboot:
            continuation.yield(.rebooting)
            host.end(name, .rebooted)
        }
    }

    package func flush(within limit: Duration) async throws {
        try host.check("flush")
        let wasDirty = try guest { guest in
            defer { guest.isDirty = false }
            return guest.isDirty
        }
        if wasDirty { note(.flush) }
    }

    private func note(_ step: SimulatedHost.GuestStep) {
        host.change { state in
            if let machine = state.processes[name]?.plan.machine { state.guestSteps[machine, default: []].append(step) }
        }
    }

    /// The guest reboots by itself, having said so.
    package func reboot() async throws { try await shutdown(.reboot, grace: .zero) }

    package func setClock(_ time: Timestamp) async throws { try guest { $0.clock = time } }

    package func hold() async throws {
        try host.check("hold")
        try guest { $0.held = true }
    }

    package func goOn(_ news: GuestGoingOn) async throws {
        try host.check("goOn")
        if news.copy != nil { try host.check("identity") }
        try guest { guest in
            guest.clock = news.clock
            guest.held = news.copy?.staysFrozen ?? false
            guest.sharesMemory = news.sharesMemory
            guard let copy = news.copy else { return }
            guest.identity = copy.identity
            guest.hostname = copy.hostname
            guest.network = copy.network
            guest.execs = guest.execs.filter { $0.key == mainExecID }
        }
    }

    package func ping() async throws {
        let isSilent = try guest { $0.silent }
        if isSilent { throw CoveyError(.deadline, "the guest does not answer") }
    }

    package func setHealth(_ probe: Probe?) async throws {
        let verdict = try guest { guest in
            if guest.probe != probe { guest.health = nil }
            guest.probe = probe
            return guest.health
        }
        if let verdict { continuation.yield(.health(verdict)) }
    }

    package func setNetwork(_ network: GuestNetwork, hostname: String?) async throws {
        try guest { guest in
            guard guest.configured else { throw CoveyError(.conflict, "the machine is not configured") }
            guest.network = network
            if let hostname { guest.hostname = hostname }
        }
    }

    package func growDisk(_ serial: String, to size: ByteCount) async throws {
        guard host.processes[name]?.sizes[0] == size else {
            throw CoveyError(.unavailable, "the guest does not see disk \(serial) at its new size yet")
        }
        try guest { $0.grown[serial] = size }
    }

    package func mountDisk(_ mount: GuestMount) async throws {
        try host.check("mount")
        let process = host.processes[name]
        let disks = (process?.plan.disks ?? []) + (process.map { Array($0.plugged.values) } ?? [])
        guard disks.contains(where: { $0.serial == mount.serial }) else {
            throw CoveyError(.unavailable, "the guest does not see disk \(mount.serial) yet")
        }
        try guest { $0.mounts[mount.serial] = mount }
    }

    package func releaseDisk(_ mount: GuestMount) async throws {
        try guest { guest in
            if guest.busy.contains(mount.serial) {
                throw CoveyError(.conflict, "\(mount.path) is in use in the machine by sh (77)")
            }
            guest.mounts[mount.serial] = nil
        }
    }

    package func listeningPorts() async throws -> [ListeningPort] { try guest { $0.ports } }

    package func usage() async throws -> GuestUsage {
        try guest { _ in
            GuestUsage(memory: .mebibytes(128), available: .mebibytes(96), load: 0.25)
        }
    }

    package func stream(_ request: GuestStreamRequest) async throws -> any GuestExecStream {
        // A stream carries nothing, and ends with its input.
        let id = try guest { guest -> String in
            let id = "stream-\(guest.execs.count)"
            guest.execs[id] = SimulatedGuest.Exec()
            return id
        }
        return SimulatedStream(host, name, id, from: 0)
    }

    package func perform(_ request: GuestRequest, within limit: Duration) async throws {
        if case .setSecrets = request { return }
        throw CoveyError(.unsupported, "a simulated guest does not support this request")
    }

    package func listen(_ isListening: Bool) {}

    package func close() async {
        watch.cancel()
        continuation.finish()
    }
}

/// A stream of a simulated program.
private final class SimulatedStream: GuestExecStream {
    let pid: Int32? = nil
    let id: String
    let inputTaken: UInt64 = 0
    private let host: SimulatedHost
    private let name: String
    private let state: Mutex<(offset: Int, done: Bool)>

    init(_ host: SimulatedHost, _ name: String, _ id: String, from: Int) {
        self.host = host
        self.name = name
        self.id = id
        state = Mutex((from, false))
    }

    func next() async throws -> GuestExecOutput? {
        let (offset, done) = state.withLock { $0 }
        if done { return nil }
        let (id, name) = (id, name)
        let found = try await host.wait { processes -> GuestExecOutput? in
            guard let process = processes[name], process.exit == nil, let exec = process.guest.execs[id] else {
                return .dropped(.standardOutput, count: 0)
            }
            if offset < exec.output.count {
                return .bytes(.standardOutput, offset: UInt64(offset), Array(exec.output[offset...]))
            }
            return exec.exit.map { .ended($0) }
        }
        switch found {
        case .bytes(_, _, let bytes): state.withLock { $0.offset += bytes.count }
        case .dropped: throw CoveyError(.unavailable, "the guest is gone")
        case .ended: state.withLock { $0.done = true }
        }
        return found
    }

    func acknowledge(_ output: GuestOutput, through offset: UInt64) async throws {}
    func write(_ bytes: [UInt8]) async throws {}
    func closeInput() async throws {
        guard id.hasPrefix("stream-") else { return }
        host.change { $0.processes[self.name]?.guest.execs[self.id]?.exit = .exited(0) }
    }
    func resize(_ size: GuestTerminalSize) async throws {}
    func signal(_ number: Int32) async throws {
        host.change { $0.processes[self.name]?.guest.execs[self.id]?.exit = .signalled(number) }
    }
    func detach() async {}
}
