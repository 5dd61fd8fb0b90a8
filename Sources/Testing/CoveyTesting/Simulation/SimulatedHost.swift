internal import CoveyGuestProtocol
package import CoveyModel
package import CoveyVMM
internal import Synchronization

/// A host without a kernel: VMM processes that outlive the daemons which started them, and a ledger of what they did.
package final class SimulatedHost: Sendable {
    /// A VMM process.
    package struct Process: Sendable {
        /// The plan that it was started with.
        package var plan: LaunchPlan
        /// Its identity.
        package var identity: ProcessIdentity
        /// Whether the guest runs; false before it is let go and while it is paused.
        package var cpusRun = false
        /// Its end; nil while it lives.
        package var exit: ProcessExit?
        /// Whether the guard has killed it at the fence deadline.
        package var isFenced = false
        /// Whether it answers nobody.
        package var frozen = false
        /// What disks have grown to, by their places.
        package var sizes: [Int: ByteCount] = [:]
        /// The sizes of its disks' files when it opened them, by their serials.
        var openedSizes: [String: Int64] = [:]
        /// The inode of its root disk's file when it opened that.
        var rootInode: UInt64?
        /// What disks were limited to while it ran, by their places.
        package var limits: [Int: TrafficLimit] = [:]
        /// What was plugged in while it ran, and not unplugged, by the places.
        package var plugged: [Int: DiskPlan] = [:]
        /// Whether its memory is a template's, beside what it has changed.
        package var sharesMemory = false
        /// The folder that it serves; nil where it is a VMM.
        package var share: SharePlan?
        var guest: SimulatedGuest
        /// Whether its guest's clock was ever set after its boot.
        package var clockIsSet: Bool { guest.clock != nil }
        /// CPU time that it has used.
        package var cpuTime = Duration.seconds(1)
    }

    /// What happened, in order.
    package enum Event: Hashable, Sendable {
        /// A VMM was started, with its CPUs stopped.
        case launched(MachineID, Int64)
        /// A guest's CPUs were let go for the first time.
        case booted(MachineID, Int64)
        /// A run that has received its guest from the one before was let go.
        case tookOver(MachineID, Int64)
        /// A VMM was let go after another had taken over from it.
        case diverged(MachineID, Int64)
        /// A VMM ended.
        case ended(MachineID, Int64)
    }

    struct State {
        var processes: [String: Process] = [:]
        var pid: Int32 = 1000
        var bootID = "simulated"
        var ledger: [Event] = []
        var guestSteps: [MachineID: [GuestStep]] = [:]
        var failures: [String: CoveyError] = [:]
        var times: [String: Int] = [:]
        var observers: [UInt64: Observer] = [:]
        var nextObserver: UInt64 = 0
        /// Memory that is kept for templates, by the numbers of its guests.
        var memories: [TemplateID: Int] = [:]
        /// Copies of disks that wait; nil where none has to.
        var heldCopies: [CheckedContinuation<Void, Never>]?
    }

    /// Somebody who waits for a condition. It is looked at where the change is made: waking every waiter for every
    /// change of every machine would cost more than all that is simulated.
    struct Observer: Sendable {
        /// What resumes the waiter, where the condition holds.
        var look: @Sendable (borrowing [String: Process]) -> (@Sendable () -> Void)?
        /// Resumes the waiter with an error.
        var cancel: @Sendable () -> Void
    }

    /// Guests that were written to files, on any host. A file holds the number of its guest.
    static let keptGuests = Mutex<[SimulatedGuest]>([])

    let state = Mutex(State())
    /// Hears what the guest of a process says by itself: its newest session.
    let sessions = Mutex<[String: AsyncStream<GuestEvent>.Continuation]>([:])

    /// An empty host.
    package init() {}

    /// The processes that are known, by name.
    package var processes: [String: Process] { state.withLock { $0.processes } }

    /// The boot of its kernel.
    package var bootID: String { state.withLock { $0.bootID } }

    /// Ends everything and boots again: nobody knows any more how processes ended.
    package func reboot(as bootID: String) {
        for name in processes.keys.sorted() { terminate(name) }
        change { state in
            state.processes = [:]
            state.memories = [:]
            state.bootID = bootID
        }
    }

    /// Lets a process have used so much more of the CPU.
    package func work(_ name: String, for time: Duration) { change { $0.processes[name]?.cpuTime += time } }

    /// What happened so far.
    package var ledger: [Event] { state.withLock { $0.ledger } }

    /// Lets a call fail from now on: `launch`, `disk`, `image`, `kernel`, `copy`, `grow`, `limit`, `plug`,
    /// `mount`; nil lets it succeed again.
    package func fail(_ call: String, with error: CoveyError?) { state.withLock { $0.failures[call] = error } }

    /// Lets copies of disks wait, or lets those that wait go on.
    package func holdCopies(_ held: Bool) {
        let waiting = state.withLock { state in
            defer { state.heldCopies = held ? state.heldCopies ?? [] : nil }
            return held ? [] : state.heldCopies ?? []
        }
        for copy in waiting { copy.resume() }
    }

    /// How many copies of disks wait.
    package var waitingCopies: Int { state.withLock { $0.heldCopies?.count ?? 0 } }

    func passCopy() async {
        await withCheckedContinuation { continuation in
            let goesOn = state.withLock { state in
                guard state.heldCopies != nil else { return true }
                state.heldCopies?.append(continuation)
                return false
            }
            if goesOn { continuation.resume() }
        }
    }

    /// Lets a call fail so many times.
    package func fail(_ call: String, times: Int, with error: CoveyError) {
        state.withLock { state in
            state.failures[call] = error
            state.times[call] = times
        }
    }

    func check(_ call: String) throws {
        let failure = state.withLock { state -> CoveyError? in
            guard let error = state.failures[call] else { return nil }
            if let left = state.times[call] {
                state.times[call] = left > 1 ? left - 1 : nil
                if left <= 1 { state.failures[call] = nil }
            }
            return error
        }
        if let failure { throw failure }
    }

    /// Ends a process, as a signal from outside would.
    package func terminate(_ name: String, _ exit: ProcessExit = .signalled(9)) {
        change { state in
            guard var process = state.processes[name], process.exit == nil else { return }
            process.exit = exit
            process.cpusRun = false
            process.frozen = false
            state.processes[name] = process
            guard process.share == nil else { return }
            state.ledger.append(.ended(process.plan.machine, process.plan.runGeneration))
        }
    }

    /// Kills a process, as the guard does at the fence deadline.
    package func fence(_ name: String) {
        change { $0.processes[name]?.isFenced = true }
        terminate(name)
    }

    /// Freezes a process, as SIGSTOP would.
    package func freeze(_ name: String, _ frozen: Bool = true) {
        change { $0.processes[name]?.frozen = frozen }
    }

    /// The living process of a machine; more than one is a violation of the first invariant.
    package func living(_ machine: MachineID) -> [Process] {
        state.withLock { state in
            state.processes.values.filter { $0.plan.machine == machine && $0.exit == nil && $0.share == nil }
        }
    }

    /// What the ledger says against the invariants; empty where all is well.
    package func violations() -> [String] {
        var living: [MachineID: Int64] = [:]
        var highest: [MachineID: Int64] = [:]
        var found: [String] = []
        for event in ledger {
            switch event {
            case .launched(let machine, let generation):
                if let other = living[machine] { found.append("\(machine) runs twice: \(other) and \(generation)") }
                living[machine] = generation
                // Generation 0 is a copy guest, which is no run.
                if generation == 0 { continue }
                if generation <= highest[machine] ?? 0 { found.append("\(machine) repeats run \(generation)") }
                highest[machine] = generation
            case .booted(let machine, let generation):
                if living[machine] != generation { found.append("\(machine) boots \(generation) unlaunched") }
            case .tookOver(let machine, let generation): (living[machine], highest[machine]) = (generation, generation)
            case .diverged(let machine, let generation):
                found.append("\(machine) continues \(generation) after a takeover")
            case .ended(let machine, let generation): if living[machine] == generation { living[machine] = nil }
            }
        }
        return found
    }

    func change(_ body: (inout State) -> Void) {
        let satisfied = state.withLock { state in
            body(&state)
            var satisfied: [@Sendable () -> Void] = []
            for key in state.observers.keys.sorted() {
                guard let resume = state.observers[key]?.look(state.processes) else { continue }
                state.observers[key] = nil
                satisfied.append(resume)
            }
            return satisfied
        }
        for resume in satisfied { resume() }
    }

    /// Waits until a condition holds; it is asked while the host is locked.
    package func wait<T: Sendable>(_ condition: @escaping @Sendable (borrowing [String: Process]) -> T?) async throws
        -> T
    {
        let key = state.withLock { state in
            state.nextObserver += 1
            return state.nextObserver
        }
        return try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<T, any Error>) in
                let observer = Observer { (processes: borrowing [String: Process]) -> (@Sendable () -> Void)? in
                    guard let found = condition(processes) else { return nil }
                    return { continuation.resume(returning: found) }
                } cancel: {
                    continuation.resume(throwing: CancellationError())
                }
                register(observer, as: key)?()
            }
        } onCancel: {
            state.withLock { $0.observers.removeValue(forKey: key) }?.cancel()
        }
    }
}

extension SimulatedHost {
    /// Lets an observer wait, or returns what resumes it at once.
    private func register(_ observer: Observer, as key: UInt64) -> (@Sendable () -> Void)? {
        state.withLock { state in
            if Task.isCancelled { return observer.cancel }
            if let resume = observer.look(state.processes) { return resume }
            state.observers[key] = observer
            return nil
        }
    }
}

extension SimulatedHost: ProcessSupervisor {
    package func spawn(_ request: SpawnRequest) async throws -> SupervisedProcess {
        throw CoveyError(.unsupported, "the simulated host starts machines only")
    }

    package func processes() async throws -> [SupervisedProcess] {
        state.withLock { state in
            state.processes.map { name, process in
                var listed = SupervisedProcess(
                    name: name, identity: process.identity, end: process.exit.map { .known($0) })
                listed.isFenced = process.isFenced
                return listed
            }.sorted { $0.name < $1.name }
        }
    }

    package func waitForExit(_ name: String) async throws -> SupervisedProcess.End {
        guard processes[name] != nil else { throw CoveyError.notFound("process", name) }
        return .known(try await wait { $0[name]?.exit ?? ($0[name] == nil ? .signalled(9) : nil) })
    }

    package func signal(_ name: String, _ signal: Int32) async throws { if signal == 9 { terminate(name) } }

    package func kill(_ name: String) async throws { terminate(name) }

    package func forget(_ name: String) async throws {
        change { state in
            if state.processes[name]?.exit != nil { state.processes[name] = nil }
        }
    }

    package func limitMemory(of name: String, to limit: ByteCount) {}

    package func limitations() async throws -> [String] { [] }
}
