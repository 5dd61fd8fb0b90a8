import CoveyModel
import CoveySystem
import CoveyTesting
import CoveyVMM
import Glibc
import Synchronization

/// Starts a process that only holds the descriptors it was given, and a played Firecracker beside it that listens where
/// the real one would.
final class PlayingSupervisor: ProcessSupervisor {
    private struct Entry {
        var process: SupervisedProcess
        var waiters: [CheckedContinuation<SupervisedProcess.End, Never>] = []
        var server: StrictServer?
    }

    private struct State {
        var entries: [String: Entry] = [:]
        var requests: [SpawnRequest] = []
        var plays: [PlayedFirecracker] = []
        var servers: [StrictServer] = []
        var prepare: @Sendable (PlayedFirecracker) -> Void = { _ in }
        /// What the next process writes to standard error before it ends, instead of playing.
        var lastWords: String?
    }

    private let state = Mutex(State())
    private let reactor: Reactor

    init(reactor: Reactor) { self.reactor = reactor }

    /// What was asked for so far, without descriptors.
    var spawned: [SpawnRequest] { state.withLock { $0.requests } }
    /// The Firecrackers so far.
    var plays: [PlayedFirecracker] { state.withLock { $0.plays } }
    /// All requests that the document allows, of all servers.
    var requests: [APIRequest] { state.withLock { $0.servers.flatMap(\.requests) } }
    /// All requests that it does not allow.
    var refusals: [String] { state.withLock { $0.servers.flatMap(\.refusals) } }

    /// Does something to each Firecracker before it listens.
    func prepare(_ body: @escaping @Sendable (PlayedFirecracker) -> Void) { state.withLock { $0.prepare = body } }

    /// The next process ends at once.
    func endNext(saying words: String) { state.withLock { $0.lastWords = words } }

    func spawn(_ request: SpawnRequest) async throws -> SupervisedProcess {
        guard state.withLock({ $0.entries[request.name] == nil }) else {
            throw CoveyError(.conflict, "\(request.name) exists")
        }
        var descriptors: [Int32: Int32] = [:]
        for descriptor in request.descriptors { descriptors[descriptor.number] = descriptor.source.raw }
        let isProbe = request.arguments.contains("--version")
        // A script that was just written cannot be executed while a process that was forked meanwhile has it open.
        let arguments = isProbe ? ["/bin/sh"] + request.arguments : ["/bin/sleep", "infinity"]
        let spawned = try SpawnPlan(arguments: arguments, descriptors: descriptors, rights: .inherited).start()
        let pid = spawned.pid
        let boot = try readText("/proc/sys/kernel/random/boot_id").split(separator: "\n").first.map(String.init) ?? ""
        let identity = ProcessIdentity(pid: pid, startTime: ProcessFacts(pid: pid)?.startTime ?? 0, bootID: boot)
        let process = SupervisedProcess(name: request.name, identity: identity)
        let name = request.name
        let (words, prepare) = state.withLock { state in
            var copy = request
            copy.descriptors = []
            state.requests.append(copy)
            state.entries[name] = Entry(process: process)
            defer { state.lastWords = nil }
            return (state.lastWords, state.prepare)
        }
        startThread(named: "reaper") {
            var status: Int32 = 0
            while waitpid(pid, &status, 0) < 0 && errno == EINTR {}
            self.ended(name, status & 0x7F == 0 ? .exited(status >> 8 & 0xFF) : .signalled(status & 0x7F))
        }
        if isProbe { return process }
        if let words {
            if let log = request.errorLog { try writeFileAtomically(log, Array(words.utf8)) }
            try check("kill") { Glibc.kill(pid, SIGKILL) }
            return process
        }
        guard let jail = request.jail, let folder = jail.hostPath(request.workingDirectory) else {
            throw CoveyError(.invalid, "its working directory is in no jail")
        }
        let play = PlayedFirecracker(jail: jail, folder: folder, pid: pid)
        prepare(play)
        let server = try StrictServer(
            Published.table(), socket: "\(folder)/api", reactor: reactor
        ) { play.handle($0) }
        state.withLock { state in
            state.plays.append(play)
            state.servers.append(server)
            state.entries[name]?.server = server
        }
        return process
    }

    /// The process ends with a status, as Firecracker does when its guest resets itself.
    func end(_ name: String, _ exit: ProcessExit) throws {
        let pid = state.withLock { $0.entries[name]?.process.identity.pid }
        ended(name, exit)
        if let pid { try check("kill") { Glibc.kill(pid, SIGKILL) } }
    }

    private func ended(_ name: String, _ exit: ProcessExit) {
        let entry = state.withLock { state -> Entry? in
            guard let entry = state.entries[name], entry.process.end == nil else { return nil }
            state.entries[name]?.process.end = .known(exit)
            state.entries[name]?.waiters = []
            return entry
        }
        entry?.server?.stop()
        for waiter in entry?.waiters ?? [] { waiter.resume(returning: .known(exit)) }
    }

    func processes() async throws -> [SupervisedProcess] {
        state.withLock { $0.entries.values.map(\.process) }.sorted { $0.name < $1.name }
    }

    func waitForExit(_ name: String) async throws -> SupervisedProcess.End {
        _ = try entry(name)
        return await withCheckedContinuation { continuation in
            let end = state.withLock { state -> SupervisedProcess.End? in
                guard let entry = state.entries[name] else { return .unknown }
                if let end = entry.process.end { return end }
                state.entries[name]?.waiters.append(continuation)
                return nil
            }
            if let end { continuation.resume(returning: end) }
        }
    }

    func signal(_ name: String, _ signal: Int32) async throws {
        let process = try entry(name).process
        // It may have been reaped, with its end not yet recorded.
        if process.end == nil, Glibc.kill(process.identity.pid, signal) != 0, errno != ESRCH {
            throw SystemError("kill", name)
        }
    }

    func kill(_ name: String) async throws { try await signal(name, SIGKILL) }

    func forget(_ name: String) async throws { state.withLock { _ = $0.entries.removeValue(forKey: name) } }

    func limitMemory(of name: String, to limit: ByteCount) {}

    func limitations() async throws -> [String] { [] }

    private func entry(_ name: String) throws -> Entry {
        guard let entry = state.withLock({ $0.entries[name] }) else { throw CoveyError.notFound("process", name) }
        return entry
    }
}
