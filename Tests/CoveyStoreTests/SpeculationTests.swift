import CoveyModel
import CoveyRepositories
import CoveyTesting
import Testing

@Suite struct SpeculationTests {
    private let store = CountingStore(MemoryStore())
    private let writer: MachineWriter
    private let id: MachineID
    /// Another process on the same store.
    private let other: Repositories

    init() async throws {
        let now: @Sendable () -> Timestamp = { Timestamp(milliseconds: 1000) }
        let ids = IdentifierSource(time: now)
        let (own, node) = (try await Repositories.open(store, ids: ids, now: now), ids.next(Node.self))
        other = try await Repositories.open(store.base, ids: ids, now: now)
        id = try await own.machines.create(
            .standard, name: "web", spec: MachineSpec(image: "i"), node: node, requestID: "1"
        ).machine.metadata.id
        writer = own.machines.writer(for: id, on: node)
        _ = store.take()
    }

    @Test("a status write with its event is one call, and the writer keeps the result until it expires")
    func oneCall() async throws {
        try await writer.updateStatus { $0.phase = .scheduled }
        #expect(try await writer.current().status.phase == .scheduled)
        #expect(store.take().total == 1)
        try await other.machines.updateStatus(id) { $0.restarts = 3 }
        writer.expire()
        #expect(try await writer.current().status.restarts == 3)
    }

    @Test("a write keeps and returns what another process has written")
    func staleWrite() async throws {
        try await other.machines.updateStatus(id) { $0.restarts = 3 }
        #expect(try await writer.updateStatus { $0.restarts += 1 }.status.restarts == 4)
        _ = try await other.machines.updateSpec(id) { $0.markDeleted(because: .requested) }
        #expect(try await writer.updateStatus { $0.pid = 7 }.spec.deleting)
    }

    @Test("a stale record makes a change neither pointless nor an error")
    func staleDecision() async throws {
        try await other.machines.updateStatus(id) { $0.restarts = 3 }
        try await writer.updateStatus { $0.restarts = 0 }
        #expect(try await other.machines.get(id).status.restarts == 0)
        try await other.machines.updateStatus(id) { $0.pid = 7 }
        try await writer.updateStatus { if $0.pid == nil { throw CoveyError(.conflict, "it has no VMM") } }
    }

    @Test("a write does not bring back a VM that another process has removed")
    func removed() async throws {
        try await other.machines.remove(id)
        #expect(try await ifFound { try await writer.updateStatus { $0.pid = 7 } } == nil)
        #expect(try await store.list("vm/").entries.isEmpty)
    }

    @Test("an event that another process has written is counted up")
    func repeatedEvent() async throws {
        for phase in [MachinePhase.scheduled, .pending] {
            try await other.machines.updateStatus(id) { $0.phase = phase }
        }
        _ = try await writer.load()
        try await writer.updateStatus { $0.phase = .scheduled }
        #expect(try await other.events.list(.standard).items.map(\.count).max() == 2)
    }
}
