internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// The exec channels of a node's machines, shared by workers and clients.
package final class ExecChannels: Sendable {
    private struct Key: Hashable {
        let machine: MachineID
        let exec: String
    }

    private let layout: NodeLayout
    private let pool: BlockingPool
    private let clock: NodeClock
    private let disk: DiskMonitor
    private let open = Mutex<[Key: ExecChannel]>([:])
    private let held = Mutex<[Key: Int]>([:])

    init(layout: NodeLayout, pool: BlockingPool, clock: NodeClock, disk: DiskMonitor) {
        self.disk = disk
        self.layout = layout
        self.pool = pool
        self.clock = clock
    }

    /// The channel of an exec, made where there is none.
    func channel(_ machine: MachineID, _ exec: String) -> ExecChannel {
        open.withLock { open in
            let key = Key(machine: machine, exec: exec)
            if let channel = open[key] { return channel }
            let journal = Journal(folder: layout.journal(machine, exec: exec))
            let channel = ExecChannel(id: exec, journal: journal, pool: pool, clock: clock, disk: disk)
            open[key] = channel
            return channel
        }
    }

    /// Records what an exec runs, and returns the ids of all the VM's recorded execs.
    @discardableResult
    func describe(_ machine: MachineID, _ exec: String, as program: Program, timeout: Duration? = nil) async throws
        -> [String]
    {
        // The records of all execs are listed in one message.
        var room: Int = 128 << 10
        let listed: ArraySlice<String> = program.arguments.prefix { argument in
            room -= argument.utf8.count + 1
            return room >= 0
        }
        let subject = Journal.Subject(
            arguments: Array(listed), startedAt: clock.now(), user: program.user, terminal: program.terminal,
            deadline: timeout.map { clock.now().advanced(by: $0) })
        return try await pool.run { [layout] in
            try Journal(folder: layout.journal(machine, exec: exec)).describe(subject)
            return try layout.recordedExecs(machine)
        }
    }

    /// Keeps an exec's journal from being pruned while `body` runs.
    func holding<T>(_ machine: MachineID, _ exec: String, _ body: () async throws -> T) async rethrows -> T {
        let key = Key(machine: machine, exec: exec)
        held.withLock { $0[key, default: 0] += 1 }
        defer { held.withLock { $0[key] = $0[key].flatMap { $0 > 1 ? $0 - 1 : nil } } }
        return try await body()
    }

    /// Removes the oldest journals of finished execs beyond ``ExecRecord/mostKept``. Ids sort by their time.
    func prune(_ execs: [String], of machine: MachineID) async throws {
        guard execs.count > ExecRecord.mostKept else { return }
        func isFinished(_ exec: String) -> Bool {
            let key = Key(machine: machine, exec: exec)
            guard !exec.hasPrefix(mainExecID), held.withLock({ $0[key] }) == nil else { return false }
            return open.withLock { $0[key] }.map { $0.exitCode != nil } ?? true
        }
        for exec in execs.filter(isFinished).dropLast(ExecRecord.mostKept) where isFinished(exec) {
            try await remove(machine, exec)
        }
    }

    /// The channels that are open for a machine.
    func channels(_ machine: MachineID) -> [ExecChannel] {
        open.withLock { open in open.filter { $0.key.machine == machine }.map(\.value) }.sorted { $0.id < $1.id }
    }

    /// The execs of a machine, but for its own program, that began and whose end is not known.
    func unfinished(_ machine: MachineID) async throws -> [String] {
        let open = channels(machine)
        let known = Set(open.map(\.id)).union([mainExecID, ExecChannels.previousRun])
        let recorded = try await pool.run { [layout] in
            try layout.recordedExecs(machine).filter { exec in
                try !known.contains(exec) && Journal(folder: layout.journal(machine, exec: exec)).ending() == nil
            }
        }
        return recorded + open.filter { $0.id != mainExecID && $0.hasBegun && $0.exitCode == nil }.map(\.id)
    }

    /// The recording of the machine's program in the run before this one.
    package static let previousRun = "\(mainExecID)-previous"

    /// A new run begins: the recording of the last one's program makes room, and is kept until the next.
    func beginRun(_ machine: MachineID) async throws {
        let current = layout.journal(machine, exec: mainExecID)
        let previous = layout.journal(machine, exec: ExecChannels.previousRun)
        guard try await pool.run({ fileExists(current) }) else { return }
        try await remove(machine, ExecChannels.previousRun)
        try await move(machine, mainExecID, to: previous)
    }

    /// Lets go of a channel and keeps its journal elsewhere. Those who follow it read on.
    func move(_ machine: MachineID, _ exec: String, to path: String) async throws {
        let journal = Journal(folder: layout.journal(machine, exec: exec))
        let channel = open.withLock { $0.removeValue(forKey: Key(machine: machine, exec: exec)) }
        try await (channel ?? ExecChannel(id: exec, journal: journal, pool: pool, clock: clock, disk: disk))
            .move(to: path, isRemovedAtEnd: false)
    }

    /// Says of every exec that still ran that it ended with the machine, and of one that never did, why.
    func finishAll(_ machine: MachineID, code: Int32, reason: CoveyError? = nil) async throws {
        for channel in channels(machine) where channel.exitCode == nil {
            if channel.hasBegun {
                // `code` is the main process's: an exec that was cut off has not succeeded with it.
                try await channel.finish(channel.id == mainExecID ? code : 137)
            } else {
                channel.abandon(
                    reason ?? CoveyError(.conflict, "the VM stopped before process \(channel.id) started"))
            }
        }
    }

    /// Lets go of a machine's channels; who follows one reads on until its end.
    func forget(_ machine: MachineID) async throws {
        for channel in channels(machine) { try await release(machine, channel) }
    }

    /// Lets go of one channel and removes its journal.
    func remove(_ machine: MachineID, _ exec: String) async throws {
        if let channel = channels(machine).first(where: { $0.id == exec }) { try await release(machine, channel) }
        let journal = layout.journal(machine, exec: exec)
        try await pool.run { try removeTree(journal) }
    }

    private func release(_ machine: MachineID, _ channel: ExecChannel) async throws {
        _ = open.withLock { $0.removeValue(forKey: Key(machine: machine, exec: channel.id)) }
        if channel.isFollowed { try await channel.move(to: layout.leftJournal(), isRemovedAtEnd: true) }
    }
}
