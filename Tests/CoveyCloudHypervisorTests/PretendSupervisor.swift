import CoveyModel
import CoveySystem
import CoveyVMM
import Glibc
import Synchronization

/// Starts no process: each is a ``PretendVMM`` that serves the socket it was given.
final class PretendSupervisor: ProcessSupervisor {
    private struct Entry {
        var process: SupervisedProcess
        var server: StrictServer?
        var waiters: [CheckedContinuation<SupervisedProcess.End, Never>] = []
        /// The descriptors that it was given, by its numbers.
        var descriptors: [Int32: SharedDescriptor] = [:]
    }

    private struct State {
        var entries: [String: Entry] = [:]
        var requests: [SpawnRequest] = []
        var vmms: [String: PretendVMM] = [:]
        /// What a process that ends at once wrote; nil lives.
        var words: String?
        /// What the next VMM refuses.
        var refusal: (action: String, text: String)?
    }

    private let state = Mutex(State())
    private let reactor: Reactor

    init(reactor: Reactor) { self.reactor = reactor }

    /// What was asked for so far.
    var requests: [SpawnRequest] { state.withLock { $0.requests } }

    /// The VMM of a process.
    func vmm(_ name: String) throws -> PretendVMM {
        guard let vmm = state.withLock({ $0.vmms[name] }) else { throw CoveyError.notFound("process", name) }
        return vmm
    }

    /// A descriptor of a process, by its number there.
    func descriptor(_ number: Int32, of name: String) -> SharedDescriptor? {
        state.withLock { $0.entries[name]?.descriptors[number] }
    }

    /// The next process writes this to standard error and ends.
    func failNext(_ words: String) { state.withLock { $0.words = words } }

    /// The next process's VMM refuses an action once.
    func refuseNext(_ action: String, _ text: String) { state.withLock { $0.refusal = (action, text) } }

    func spawn(_ request: SpawnRequest) async throws -> SupervisedProcess {
        guard state.withLock({ $0.entries[request.name] == nil }) else {
            throw CoveyError(.conflict, "\(request.name) exists")
        }
        let name = request.name
        // That of the tests themselves, which nobody may end: no boot has this id.
        let identity = ProcessIdentity(
            pid: getpid(), startTime: ProcessFacts(pid: getpid())?.startTime ?? 0, bootID: "pretended")
        let process = SupervisedProcess(name: name, identity: identity)
        let errors = request.errorLog ?? "/dev/null"
        let file = SharedDescriptor(try openFile(errors, [.writeOnly, .create, .append]))
        let vmm = PretendVMM { text in
            do { try writeAll(file.raw, Array(text.utf8)) } catch { /* shows as an event that does not come */  }
        }
        let words = state.withLock { state in
            defer { state.words = nil }
            return state.words
        }
        if let words { try writeAll(file.raw, Array(words.utf8)) }
        let refusal = state.withLock { state in
            defer { state.refusal = nil }
            return state.refusal
        }
        if let refusal { vmm.refuse(refusal.action, refusal.text) }
        var server: StrictServer?
        if words == nil, let control = request.descriptors.first(where: { $0.number == 10 }) {
            let listener = FileDescriptor(owning: try check("dup") { fcntl(control.source.raw, F_DUPFD_CLOEXEC, 3) })
            server = StrictServer(listener: listener, reactor: reactor) { vmm.answer($0) }
        }
        vmm.onEnd { [self] status in end(name, .exited(status)) }
        state.withLock { state in
            var given: [Int32: SharedDescriptor] = [:]
            for passed in request.descriptors where passed.number != 10 { given[passed.number] = passed.source }
            state.entries[name] = Entry(process: process, server: server, descriptors: given)
            state.vmms[name] = vmm
            var copy = request
            copy.descriptors = []
            state.requests.append(copy)
        }
        server?.start()
        if words != nil { end(name, .exited(1)) }
        return process
    }

    /// A process ends.
    func end(_ name: String, _ exit: ProcessExit) {
        let (waiters, server) = state.withLock { state in
            let entry = state.entries[name]
            guard entry?.process.end == nil else {
                return ([CheckedContinuation<SupervisedProcess.End, Never>](), StrictServer?.none)
            }
            state.entries[name]?.process.end = .known(exit)
            state.entries[name]?.waiters = []
            state.entries[name]?.server = nil
            return (entry?.waiters ?? [], entry?.server)
        }
        // Its last answer may be under way.
        if let server { Task { await server.stop() } }
        for waiter in waiters { waiter.resume(returning: .known(exit)) }
    }

    func processes() async throws -> [SupervisedProcess] {
        state.withLock { $0.entries.values.map(\.process) }.sorted { $0.name < $1.name }
    }

    func waitForExit(_ name: String) async throws -> SupervisedProcess.End {
        guard state.withLock({ $0.entries[name] != nil }) else { throw CoveyError.notFound("process", name) }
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

    func signal(_ name: String, _ signal: Int32) async throws { end(name, .signalled(signal)) }

    func kill(_ name: String) async throws {
        guard state.withLock({ $0.entries[name] != nil }) else { throw CoveyError.notFound("process", name) }
        end(name, .signalled(SIGKILL))
    }

    func forget(_ name: String) async throws { _ = state.withLock { $0.entries.removeValue(forKey: name) } }

    func limitMemory(of name: String, to limit: ByteCount) {}

    func limitations() async throws -> [String] { [] }
}
