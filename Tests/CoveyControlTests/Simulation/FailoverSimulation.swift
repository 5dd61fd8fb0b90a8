import CoveyControl
import CoveyGuardProtocol
import CoveyModel
import CoveyNode
import CoveyTesting

/// A cluster on virtual time. `FenceLease`, `FenceDeadline` and `FailoverPlanner` are the product's; the store's
/// transactions, the network and the hosts are models. A seed determines the whole run.
struct FailoverSimulation {
    enum Bug: CaseIterable { case noWaitAfterFencing, deadlineFromReply, startWithoutOwnership }

    struct Violation: Error, CustomStringConvertible { let description: String }

    /// What the store has of a node.
    private struct Record {
        var epoch = 1
        var terms: (FenceTerms, Int64)?
        var mark: Int64?
        var presentUntil = 0
    }

    private struct Beat {
        var attempt: FenceLease.Attempt
        let termsRevision: Int64?
        let commitAt: Int
        /// Nil if the reply is lost.
        let replyAt: Int?
        var holdsEpoch: Bool?
    }

    private struct Daemon {
        var lease = FenceLease(timeout: FailoverSimulation.timeout)
        let epoch: Int
        var beat: Beat?
        var nextBeat = 0
        var deadline = Duration.zero
        var hold: Timestamp?
        /// The VMs that it last saw bound to its node.
        var believed: [Int] = []
    }

    private struct Host {
        let rate: Double
        var daemon: Daemon?
        var fence = FenceDeadline()
        /// By VM, with the tick at which a killed one is gone.
        var running: [Int: Int?] = [:]
        var handles: [Int] = []
        var cutUntil = 0
        var frozenUntil = 0
        var downUntil = 0
        var slowUntil = 0
        /// Nothing runs on it, and its uptime keeps counting.
        var suspendedUntil = 0
        var wallClockOffset: Int64 = 0
    }

    private static let (tick, timeout) = (Duration.milliseconds(250), Duration.seconds(12))
    private static let second = 4

    private let bug: Bug?
    private var random: SeededGenerator
    private var now = 0
    private var hosts: [Host] = []
    private var records: [Record]
    /// The node of each VM.
    private var bindings: [Int]
    /// The VMs of each node.
    private var bound: [[Int]]
    private var revision: Int64 = 0
    private var storeDownUntil = 0
    private var clusterHold: Timestamp?
    /// Two controllers act at once, as a deposed leader and its successor may.
    private var controllers = [FailoverPlanner(), FailoverPlanner()]
    /// Requests whose senders have given up, and that may still be committed.
    private var abandoned: [(node: Int, epoch: Int, beat: Beat)] = []
    private(set) var failovers = 0
    /// A digest of every start and failover.
    private(set) var trace = 0

    init(seed: UInt64, nodes: Int? = nil, bug: Bug? = nil) {
        self.bug = bug
        random = SeededGenerator(seed: seed)
        let count = nodes ?? Int.random(in: 3...5, using: &random)
        records = Array(repeating: Record(), count: count)
        bindings = Array(0..<count)
        bound = bindings.map { [$0] }
        for _ in 0..<count { hosts.append(Host(rate: Double.random(in: 0.95...1.05, using: &random))) }
    }

    /// Injects faults for a time, and then lets everything heal until each VM runs.
    mutating func run(seconds: Int = 150) throws {
        while now < seconds * Self.second {
            for _ in 0..<(hosts.count + 4) / 5 where chance(0.06) { injectFault() }
            try step()
        }
        while !bindings.indices.allSatisfy({ hosts[bindings[$0]].running[$0] == .some(nil) }) {
            guard now < (seconds + 600) * Self.second else { throw Violation(description: "a VM never runs again") }
            try step()
        }
    }

    private mutating func step() throws {
        now += 1
        for late in abandoned where late.beat.commitAt == now { _ = commit(late.beat, of: late.node, at: late.epoch) }
        abandoned.removeAll { $0.beat.commitAt <= now }
        for node in hosts.indices {
            if now >= hosts[node].suspendedUntil { enforce(node) }
            if now == hosts[node].suspendedUntil { try checkResumed(node) }
            if hosts[node].daemon?.beat?.commitAt == now, let daemon = hosts[node].daemon, let beat = daemon.beat {
                let holdsEpoch = commit(beat, of: node, at: daemon.epoch)
                hosts[node].daemon?.beat?.holdsEpoch = holdsEpoch
            }
            if now >= max(hosts[node].frozenUntil, hosts[node].downUntil, hosts[node].suspendedUntil) {
                try runDaemon(node)
            }
        }
        if now >= storeDownUntil { control(now % 2) }
    }

    private mutating func injectFault() {
        let (node, until) = (pick(0...hosts.count - 1), now + pick(1...45) * Self.second)
        // Faults of the whole cluster do not grow with it: the store of a large one would never be up.
        let share = min(1, 5 / Double(hosts.count))
        switch pick(0...11) {
        case 0: hosts[node].cutUntil = until
        case 1: hosts[node].frozenUntil = now + pick(1...(chance(0.5) ? 10 : 45)) * Self.second
        case 2: hosts[node].slowUntil = until
        case 3: (hosts[node].daemon, hosts[node].downUntil) = (nil, until)
        case 4:
            hosts[node] = Host(rate: hosts[node].rate)
            hosts[node].downUntil = until
        case 5: if chance(0.3 * share) { storeDownUntil = now + pick(1...20) * Self.second }
        case 6: if chance(share) { controllers[pick(0...1)] = FailoverPlanner() }
        case 7:
            if chance(0.2 * share) { clusterHold = chance(0.6) ? Timestamp(milliseconds: Int64(until) * 250) : nil }
        case 8: hosts[node].suspendedUntil = until
        case 9: hosts[node].wallClockOffset = Int64(pick(-3600...3600)) * (chance(0.5) ? 1000 : 10)
        default:
            // A lease is only a hint: it may end while its node is well, and about to stall.
            records[node].presentUntil = 0
            if chance(0.5) { hosts[node].frozenUntil = now + pick(1...9) * Self.second }
        }
    }

    // MARK: The store

    private func reaches(_ node: Int) -> Bool { now >= max(storeDownUntil, hosts[node].cutUntil) }

    /// `Fencing.beat`. Nil if it fails for another reason than the epoch.
    private mutating func commit(_ beat: Beat, of node: Int, at epoch: Int) -> Bool? {
        guard now >= storeDownUntil else { return nil }
        guard records[node].epoch == epoch else { return false }
        guard let terms = beat.attempt.terms else { return true }
        guard records[node].terms?.1 == beat.termsRevision else { return nil }
        revision += 1
        records[node].terms = (terms, revision)
        return true
    }

    // MARK: A host

    private func uptime(_ node: Int) -> Duration { .milliseconds(Int64(Double(now) * 250 * hosts[node].rate)) }

    private mutating func tellGuard(_ node: Int, _ change: FenceChange) -> Bool {
        let running = hosts[node].running
        return hosts[node].fence.apply(change) { Int($0).map { running[$0] != nil } ?? false }
    }

    private mutating func enforce(_ node: Int) {
        for (vm, goneAt) in hosts[node].running.sorted(by: { $0.key < $1.key }) {
            if let goneAt {
                if now >= goneAt { hosts[node].running[vm] = .none }
            } else if hosts[node].fence.forbids("\(vm)", at: uptime(node)) {
                hosts[node].running[vm] = now + pick(1...6)
            }
        }
    }

    /// After a suspend, the guard's first check must kill every VM that has moved.
    private mutating func checkResumed(_ node: Int) throws {
        if let vm = hosts[node].running.filter({ $0.value == nil && bindings[$0.key] != node }).keys.min() {
            throw Violation(description: "vm \(vm) runs on nodes \(node) and \(bindings[vm]) after a suspend")
        }
        hosts[node].running = hosts[node].running.filter { $0.value == nil }
    }

    private mutating func runDaemon(_ node: Int) throws {
        guard var daemon = hosts[node].daemon else {
            guard reaches(node) else { return }
            records[node].mark = nil
            var started = Daemon(epoch: records[node].epoch)
            // The handles on its disk name the VMs that it had.
            started.believed = hosts[node].handles
            hosts[node].daemon = started
            return
        }
        if reaches(node), (now + node) % 16 == 0 { records[node].presentUntil = now + 12 * Self.second }
        guard heartbeat(node, &daemon) else {
            _ = tellGuard(node, .shorten(until: .zero))
            (hosts[node].daemon, hosts[node].downUntil) = (nil, now + pick(1...12))
            return
        }
        // Its view of its VMs lags.
        if reaches(node), chance(0.1) { daemon.believed = bound[node] }
        hosts[node].daemon = daemon
        guard reaches(node), records[node].epoch == daemon.epoch, daemon.deadline > uptime(node) else { return }
        for vm in daemon.believed where hosts[node].running[vm] == nil {
            guard bindings[vm] == node || bug == .startWithoutOwnership else { continue }
            _ = tellGuard(node, .cover("\(vm)"))
            if !hosts[node].fence.forbids("\(vm)", at: uptime(node)) { try start(vm, on: node) }
        }
    }

    /// `Heartbeat.send`. Returns false if the epoch is lost.
    private mutating func heartbeat(_ node: Int, _ daemon: inout Daemon) -> Bool {
        if var beat = daemon.beat {
            if let holdsEpoch = beat.holdsEpoch, let replyAt = beat.replyAt, now >= replyAt {
                guard holdsEpoch else { return false }
                if bug == .deadlineFromReply { beat.attempt.sentAt = uptime(node) }
                (daemon.beat, daemon.hold) = (nil, clusterHold)
                guard tellGuard(node, .extend(epoch: "\(daemon.epoch)", until: beat.attempt.deadline)) else {
                    return true
                }
                daemon.lease.committed(beat.attempt)
                (daemon.deadline, daemon.nextBeat) = (
                    max(daemon.deadline, beat.attempt.deadline), now + 3 * Self.second
                )
            } else if uptime(node) - beat.attempt.sentAt > Self.timeout / 3 {
                abandoned.append((node, daemon.epoch, beat))
                daemon.beat = nil
            }
        } else if now >= daemon.nextBeat {
            let wallClock = Timestamp(milliseconds: Int64(now) * 250 + hosts[node].wallClockOffset)
            let hold = FenceLease.Hold(until: daemon.hold, now: wallClock)
            let attempt = daemon.lease.begin(during: hold, at: uptime(node))
            if attempt.terms != nil {
                _ = tellGuard(node, .shorten(until: attempt.deadline))
                daemon.deadline = min(daemon.deadline, attempt.deadline)
            }
            let delay = now < hosts[node].slowUntil ? 24 : 2
            let commitAt = reaches(node) ? now + pick(1...delay) : 0
            daemon.beat = Beat(
                attempt: attempt, termsRevision: records[node].terms?.1, commitAt: commitAt,
                replyAt: chance(0.05) ? nil : commitAt + pick(0...delay))
        }
        return true
    }

    private mutating func start(_ vm: Int, on node: Int) throws {
        if let other = hosts.indices.first(where: { hosts[$0].running[vm] != nil && now > hosts[$0].suspendedUntil }) {
            throw Violation(description: "vm \(vm) runs on nodes \(other) and \(node) at tick \(now)")
        }
        hosts[node].running[vm] = .some(nil)
        if !hosts[node].handles.contains(vm) { hosts[node].handles.append(vm) }
        trace = trace &* 31 &+ now &* 1009 &+ vm &* 17 &+ node
    }

    // MARK: A controller

    private mutating func control(_ index: Int) {
        let silent = records.indices.filter { records[$0].presentUntil <= now }
        let suspects = records.indices.compactMap { node -> FailoverPlanner.Suspect? in
            let record = records[node]
            guard record.presentUntil <= now || record.mark != nil, !bound[node].isEmpty, let terms = record.terms
            else { return nil }
            return .init(nodeID(node), terms: terms, mark: record.mark.map { ($0, false) })
        }
        var plan = controllers[index].plan(suspects, silent: silent.count, of: records.count, at: Self.tick * now)
        if bug == .noWaitAfterFencing { plan.evacuate = suspects.filter { $0.mark != nil }.map(\.node) }
        if let node = plan.fence.map({ Int($0.low) }) {
            revision += 1
            (records[node].epoch, records[node].mark) = (records[node].epoch + 1, revision)
        }
        for node in plan.evacuate.map({ Int($0.low) }) {
            let targets = records.indices.filter { records[$0].presentUntil > now && records[$0].mark == nil }
            // One VM in each step, so that a controller may die, and a node return, between two of them.
            guard !targets.isEmpty, !bound[node].isEmpty else { continue }
            let vm = bound[node].removeFirst()
            bindings[vm] = targets[pick(0...targets.count - 1)]
            bound[bindings[vm]].append(vm)
            failovers += 1
            trace = trace &* 31 &+ now
        }
    }

    private mutating func pick(_ range: ClosedRange<Int>) -> Int {
        range.lowerBound + Int(random.next() % UInt64(range.count))
    }

    private mutating func chance(_ probability: Double) -> Bool { Double(random.next() >> 11) * 0x1p-53 < probability }
}
