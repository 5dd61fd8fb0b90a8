import CoveyModel
import CoveyRepositories
import CoveyTesting
import FoundationEssentials
import Logging
import Synchronization
import Testing

@testable import CoveyControl

/// A store, notifiers and a receiver on virtual time.
private final class AlertWorld: Sendable {
    struct Message: Decodable, Sendable {
        let id: String
        let status: String
        let node: String
        let text: String
    }

    let time: VirtualTime
    let store: MemoryStore
    let repositories: Repositories
    let messages: Mutex<[Message]> = Mutex([])
    /// The receiver rejects the ids that contain this.
    let rejected: Mutex<String?> = Mutex(nil)
    private let clock: StoreClock
    private let tasks: Mutex<[Task<Void, Never>]> = Mutex([])

    private init(_ time: VirtualTime) async throws {
        let now: @Sendable () -> Timestamp = { time.wallClock }
        let clock: StoreClock = StoreClock(SimulatedClock(time: time, read: { time.now }, stalledUntil: { .zero }))
        let store: MemoryStore = MemoryStore(clock: clock)
        self.time = time
        self.clock = clock
        self.store = store
        repositories = try await Repositories.open(store, ids: IdentifierSource(time: now), now: now, pause: { _ in })
    }

    static func run(_ body: @escaping @Sendable (AlertWorld) async throws -> Void) {
        let time: VirtualTime = VirtualTime(seed: 1)
        time.spawn {
            do {
                let world: AlertWorld = try await AlertWorld(time)
                world.spawn { try await world.store.run() }
                defer { for task in world.tasks.withLock({ $0 }) { task.cancel() } }
                try await body(world)
            } catch { Issue.record(error) }
        }
        time.run()
    }

    var heard: [String] { messages.withLock { $0.map { "\($0.status) \($0.id)" } } }

    @discardableResult
    func start(_ number: Int = 0, isShared: Bool = false) -> Task<Void, Never> {
        let logger: Logger = Logger(label: "alerts") { _ in SwiftLogNoOpLogHandler() }
        let notifier: AlertNotifier = AlertNotifier(
            repositories, node: nodeID(number), name: "n\(number)", isShared: isShared, clock: clock, logger: logger
        ) { [self] body in
            let message: Message = try JSONDecoder().decode(Message.self, from: Data(body))
            if let part = rejected.withLock({ $0 }), message.id.contains(part) { throw CoveyError(.unavailable, "no") }
            messages.withLock { $0.append(message) }
        }
        return spawn { try await notifier.run() }
    }

    func pass(_ seconds: Int) async { await time.sleep(milliseconds: seconds * 1000) }

    func backUp(_ name: String, fails: Bool) async throws {
        _ = try await repositories.machines.create(
            .standard, name: name, spec: MachineSpec(image: "busybox"), node: nil, requestID: name)
        let id: MachineID = try await repositories.machines.get(.standard, name).metadata.id
        _ = try await repositories.machines.updateStatus(id) { status in
            status.backup = BackupStatus()
            if fails { status.backup?.lastError = CoveyError(.failure, "no space") }
        }
    }

    @discardableResult
    private func spawn(_ body: @escaping @Sendable () async throws -> Void) -> Task<Void, Never> {
        let task: Task<Void, Never> = time.spawn { try? await body() }
        tasks.withLock { $0.append(task) }
        return task
    }
}

@Suite(.timeLimit(.minutes(1))) struct AlertTests {
    private let db: String = "CoveyBackupFailed/vm/\(Tenant.standard)/db"

    @Test("a failed backup is sent once, and its end after a restart")
    func restart() {
        AlertWorld.run { world in
            let first: Task<Void, Never> = world.start()
            try await world.backUp("db", fails: true)
            await world.pass(11)
            let text: String? = world.messages.withLock { $0.first?.text }
            #expect(text?.hasSuffix("db: the last backup failed: no space") == true)
            first.cancel()
            world.start()
            await world.pass(60)
            try await world.backUp("db", fails: false)
            await world.pass(11)
            #expect(world.heard == ["firing \(db)", "resolved \(db)"])
            #expect(try await world.store.list("alert/").entries.isEmpty)
        }
    }

    @Test("a rejected alert blocks no other, and is sent in order although it has ended")
    func retries() {
        AlertWorld.run { world in
            world.rejected.withLock { $0 = "/db" }
            let first: Task<Void, Never> = world.start()
            try await world.backUp("db", fails: true)
            try await world.backUp("web", fails: true)
            await world.pass(30)
            try await world.backUp("db", fails: false)
            await world.pass(300)
            #expect(world.heard == ["firing CoveyBackupFailed/vm/\(Tenant.standard)/web"])
            first.cancel()
            world.start()
            await world.pass(300)
            world.rejected.withLock { $0 = nil }
            await world.pass(75)
            #expect(Array(world.heard.dropFirst()) == ["firing \(db)", "resolved \(db)"])
        }
    }

    @Test("one of several nodes sends each change, and the next leader sends the end")
    func election() {
        AlertWorld.run { world in
            let first: Task<Void, Never> = world.start(0, isShared: true)
            await world.pass(1)
            world.start(1, isShared: true)
            try await world.backUp("db", fails: true)
            await world.pass(30)
            first.cancel()
            try await world.backUp("db", fails: false)
            await world.pass(30)
            let senders: [String] = world.messages.withLock { $0.map(\.node) }
            #expect(world.heard == ["firing \(db)", "resolved \(db)"] && senders == ["n0", "n1"])
        }
    }

    @Test("a silent node fires only after a minute")
    func silentNode() {
        AlertWorld.run { world in
            try await world.repositories.nodes.register(.simulated("n1", id: nodeID(1)))
            world.start()
            await world.pass(55)
            #expect(world.heard.isEmpty)
            await world.pass(20)
            #expect(world.heard == ["firing CoveyNodeDown/node/n1"])
        }
    }

    @Test("a blocked failover fires after half a minute, and ends with its condition")
    func blockedFailover() {
        AlertWorld.run { world in
            try await world.backUp("db", fails: false)
            let machines = world.repositories.machines
            let id = try await machines.get(.standard, "db").metadata.id
            let block = Condition(
                type: .failoverBlocked, state: .yes, reason: "NoReplica", message: "it has no replica",
                since: world.time.wallClock)
            _ = try await machines.updateStatus(id) { $0.conditions.set(block) }
            world.start()
            await world.pass(25)
            #expect(world.heard.isEmpty)
            await world.pass(20)
            _ = try await machines.updateStatus(id) { $0.conditions.removeAll { $0.type == .failoverBlocked } }
            await world.pass(11)
            let alert = "CoveyFailoverBlocked/vm/\(Tenant.standard)/db"
            #expect(world.heard == ["firing \(alert)", "resolved \(alert)"])
        }
    }

    @Test("a volume without its replica fires after five minutes, and ends when it has one")
    func unprotectedVolume() {
        AlertWorld.run { world in
            let volumes = world.repositories.volumes
            let made = try await volumes.create(
                .standard, name: "data", spec: VolumeSpec(size: .mebibytes(16)), node: nodeID(0), requestID: "data")
            let id = made.volume.metadata.id
            _ = try await volumes.updateStatus(id) { $0.replication = VolumeReplication(intervalMilliseconds: 60_000) }
            world.start()
            await world.pass(295)
            #expect(world.heard.isEmpty)
            await world.pass(20)
            let replica = VolumeReplica(node: nodeID(1), takenAt: world.time.wallClock, source: "copy")
            _ = try await volumes.updateStatus(id) { $0.replication?.replica = replica }
            await world.pass(11)
            let alert = "CoveyVolumeUnprotected/volume/\(Tenant.standard)/data"
            #expect(world.heard == ["firing \(alert)", "resolved \(alert)"])
        }
    }

    @Test("a store outage is sent, and resolves no other alert")
    func outage() {
        AlertWorld.run { world in
            try await world.backUp("db", fails: true)
            world.start()
            await world.pass(5)
            world.store.setFaults { _ in .unavailable }
            await world.pass(90)
            world.store.setFaults { _ in nil }
            await world.pass(20)
            let outage: String = "CoveyStoreUnavailable/node/n0"
            #expect(world.heard == ["firing \(db)", "firing \(outage)", "resolved \(outage)"])
        }
    }

    @Test("an alert is sent once although the store takes no writes")
    func unwritable() {
        AlertWorld.run { world in
            try await world.backUp("db", fails: true)
            world.store.setFaults { call in if case .write = call { .unavailable } else { nil } }
            world.start()
            await world.pass(60)
            #expect(world.heard == ["firing \(db)"])
        }
    }

    @Test("the number of alerts and the queue of a flapping one are bounded")
    func bounds() {
        let now: Timestamp = Timestamp(milliseconds: 0)
        let findings: [AlertSurvey.Finding] = (0...AlertLedger.mostRecords).map {
            AlertSurvey.Finding(alert: Alert("C", Alert.Subject(kind: "node", name: "n\($0)"), "m"), delay: .zero)
        }
        var ledger: AlertLedger = AlertLedger()
        for _ in 0..<5 {
            ledger.observe(findings, at: .zero, now: now)
            ledger.observe([], at: .zero, now: now)
        }
        let statuses: [AlertChange.Status]? = ledger.records["C/node/n0"]?.pending.map(\.status)
        #expect(ledger.records.count == AlertLedger.mostRecords)
        #expect(statuses == [.firing, .resolved, .firing, .resolved, .firing, .resolved])
    }
}
