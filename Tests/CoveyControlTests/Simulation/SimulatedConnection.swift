import CoveyModel
import CoveyRepositories

/// The faults of a host and of its link to the store. Each lasts until an instant of ``VirtualTime``.
final class HostFaults: @unchecked Sendable {
    /// Nothing reaches the store.
    var cutUntil = Duration.zero
    /// Only writes do not, as with an etcd leader that has lost its followers.
    var writesLostUntil = Duration.zero
    var repliesLostUntil = Duration.zero
    /// A round trip takes 300 ms, and a fifth of the packets are retransmitted, each at most twice.
    var lossyUntil = Duration.zero
    var daemonFrozenUntil = Duration.zero
    var guardFrozenUntil = Duration.zero
    /// No daemon is started.
    var downUntil = Duration.zero
    var wallClockOffset = Duration.zero
    /// The rate of the monotonic clock, in per cent.
    var clockRate = 100
}

/// What goes wrong with one write.
enum WriteFault: CaseIterable {
    /// It is not committed, and the sender is told so.
    case refused
    /// It is not committed, and the sender cannot tell.
    case requestLost
    case replyLost
    /// It is committed after the sender has given up.
    case late
    case deliveredTwice
    /// The sender dies just after the commit.
    case crash
}

/// A process's connection to the store. Every call takes time, and may fail, commit late or be the process's last.
final class SimulatedConnection: Store, @unchecked Sendable {
    /// Like the etcd client, a call waits this long for a store that does not respond.
    private static let patience = Duration.seconds(12)

    /// The number of its node; nil for a client or a controller without one.
    let node: Int?
    var process: Task<Void, Never>?
    private(set) var isDead = false
    private let world: ClusterSimulation
    private let faults: HostFaults
    private var time: VirtualTime { world.time }

    init(_ world: ClusterSimulation, of node: SimulatedNode? = nil) {
        (self.world, self.node, faults) = (world, node?.number, node?.faults ?? HostFaults())
    }

    func kill() {
        isDead = true
        process?.cancel()
        process = nil
    }

    /// Errors: `CancellationError` once the process has died.
    func checkAlive() throws { if isDead || world.isOver { throw CancellationError() } }

    /// Errors: `CancellationError` once the process has died.
    func pause(_ milliseconds: ClosedRange<Int>) async throws {
        try await time.sleep(until: time.now + .milliseconds(time.pick(milliseconds)))
        try await thaw()
    }

    private func thaw() async throws {
        while time.now < faults.daemonFrozenUntil { try await time.sleep(until: faults.daemonFrozenUntil) }
        try checkAlive()
    }

    private func cross(unlessBefore blockedUntil: () -> Duration, else failure: ErrorCode) async throws {
        var delay = world.isFaulty && time.chance(1) ? 100...900 : 0...6
        if time.now < faults.lossyUntil {
            let lossy = 150 + (!time.chance(20) ? 0 : time.chance(20) ? 1500 : 500)
            delay = lossy...lossy
        }
        try await pause(delay)
        let limit = time.now + Self.patience
        while time.now < blockedUntil() {
            guard time.now < limit else { throw CoveyError(failure, "the store does not respond") }
            try await time.sleep(until: min(blockedUntil(), limit))
            try await thaw()
        }
    }

    private var unreachableUntil: Duration { max(faults.cutUntil, world.outages.end) }

    private func send(isWrite: Bool = false) async throws {
        if world.isFaulty, time.pick(0...1499) == 0 { kill() }
        try await cross(
            unlessBefore: { max(unreachableUntil, isWrite ? faults.writesLostUntil : .zero) }, else: .unavailable)
    }

    private func call<T>(_ body: () async throws -> T) async throws -> T {
        try await send()
        let result = try await body()
        if time.now < max(faults.lossyUntil, faults.repliesLostUntil) {
            try await cross(unlessBefore: { faults.repliesLostUntil }, else: .unavailable)
        }
        return result
    }

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        if transaction.isReadOnly { return try await call { try await world.store.transact(transaction) } }
        try Task.checkCancellation()
        do { try await send(isWrite: true) } catch let error as CancellationError {
            // Cancelling a write does not take it back.
            time.spawn { [self] in
                guard (try? await send(isWrite: true)) != nil else { return }
                _ = try? await world.commit(transaction, from: node)
            }
            throw error
        }
        let (fault, unknown) = (await world.writeFault(self, transaction), CoveyError(.outcomeUnknown, "no reply"))
        if fault == .late || fault == .deliveredTwice {
            time.spawn { [self] in
                await time.sleep(milliseconds: time.pick(0...3000))
                _ = try? await world.commit(transaction, from: node)
            }
        }
        if fault == .refused { throw CoveyError(.unavailable, "the store has no leader") }
        if fault == .requestLost || fault == .late { throw unknown }
        let result = try await world.commit(transaction, from: node)
        if fault == .replyLost { throw unknown }
        if fault == .crash { kill() }
        try await cross(unlessBefore: { faults.repliesLostUntil }, else: .outcomeUnknown)
        return result
    }

    func watch(_ prefix: StoreKey, from revision: Revision?) async throws -> WatchStream {
        let stream = try await call { try await world.store.watch(prefix, from: revision) }
        return WatchStream { [self] in
            let answer = try await stream.makeAsyncIterator().next()
            // The etcd client reconnects a watch for as long as it takes.
            repeat {
                try await time.sleep(until: max(unreachableUntil, faults.repliesLostUntil))
                try await thaw()
            } while time.now < max(unreachableUntil, faults.repliesLostUntil)
            if case .compacted? = answer { world.count("compacted watch") }
            return answer
        }
    }

    /// It takes no time, because a process that stops in order calls it from a cancelled task.
    func revokeLease(_ lease: LeaseID) async throws {
        try checkAlive()
        guard time.now >= unreachableUntil else { throw CoveyError(.unavailable, "the store does not respond") }
        try await world.store.revokeLease(lease)
    }

    func get(_ key: StoreKey) async throws -> StoreEntry? { try await call { try await world.store.get(key) } }

    func range(_ prefix: StoreKey, from: StoreKey?, limit: Int?, at revision: Revision?) async throws -> RangePage {
        try await call { try await world.store.range(prefix, from: from, limit: limit, at: revision) }
    }

    func currentRevision() async throws -> Revision { try await call { try await world.store.currentRevision() } }
    func grantLease(seconds: Int) async throws -> Lease {
        try await call { try await world.store.grantLease(seconds: seconds) }
    }
    func keepAlive(_ lease: LeaseID) async throws { try await call { try await world.store.keepAlive(lease) } }
    func compact(_ revision: Revision) async throws { try await call { try await world.store.compact(revision) } }
    func run() {}
}

/// The times at which the store serves nobody. As in etcd, leases do not run down then.
final class StoreOutages: @unchecked Sendable {
    private(set) var end = Duration.zero
    private var total = Duration.zero

    func add(from now: Duration, until instant: Duration) {
        guard instant > end else { return }
        total += instant - max(now, end)
        end = instant
    }

    func leaseClock(on time: VirtualTime) -> SimulatedClock {
        SimulatedClock(time: time, read: { [self] in max(time.now, end) - total }, stalledUntil: { [self] in end })
    }
}
