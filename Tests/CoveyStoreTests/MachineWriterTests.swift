internal import CoveyModel
internal import CoveyRepositories
internal import CoveyTesting
internal import Synchronization
internal import Testing

/// A store that runs a step between a caller's reads and its next write.
private final class RacingStore: StoreWrapper {
    let base: any Store = MemoryStore()
    let beforeWrite = Mutex<(@Sendable () async throws -> Void)?>(nil)

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        if !transaction.isReadOnly, let step = beforeWrite.withLock({ $0.take() }) { try await step() }
        return try await base.transact(transaction)
    }

}

@Suite(.timeLimit(.minutes(10))) struct MachineWriterTests {
    enum Write: CaseIterable { case status, spec, operation, run, removal }

    private let store = RacingStore()
    private let other = NodeID(high: 7, low: 7)
    private let fixture: Fixture
    private let id: MachineID
    private let creation: OperationID
    private let writer: MachineWriter

    init() async throws {
        fixture = try await Fixture(over: store)
        let (machine, operation) = try await fixture.machines.create(
            .standard, name: "web", spec: MachineSpec(image: "debian"), node: fixture.node, requestID: "web")
        id = machine.metadata.id
        creation = operation.metadata.id
        writer = fixture.machines.writer(for: id, on: fixture.node)
    }

    private func perform(_ write: Write, with writer: MachineWriter) async throws {
        switch write {
        case .status: try await writer.updateStatus { $0.phase = .scheduled }
        case .spec: try await writer.updateSpec { $0.markDeleted(because: .requested) }
        case .operation: try await writer.operations.updateStatus(creation) { $0.state = .succeeded }
        case .run: _ = try await writer.beginRun(slots: 0, keeping: nil)
        case .removal: try await writer.remove()
        }
    }

    private func rebind() async throws { try await store.base.rebind(id, from: fixture.node, to: other) }

    @Test("a rebinding between the read and the commit stops the write", arguments: Write.allCases)
    func rebound(write: Write) async throws {
        let rebinding = try await store.currentRevision().next
        store.beforeWrite.withLock { $0 = { try await rebind() } }
        await #expect(throws: MachineRebound.self) { try await perform(write, with: writer) }
        #expect(try await store.currentRevision() == rebinding)
        try await perform(write, with: fixture.machines.writer(for: id, on: other))
        #expect(try await store.currentRevision() == rebinding.next)
    }

    @Test("a refused status change stores no event")
    func events() async throws {
        let before = try await fixture.repositories.events.list(.standard).items
        try await rebind()
        await #expect(throws: MachineRebound.self) { try await perform(.status, with: writer) }
        #expect(try await fixture.repositories.events.list(.standard).items == before)
        try await perform(.status, with: fixture.machines.writer(for: id, on: other))
        #expect(try await fixture.repositories.events.list(.standard).items.count > before.count)
    }

    @Test("an ordinary conflict is retried")
    func conflict() async throws {
        store.beforeWrite.withLock { $0 = { try await fixture.machines.updateStatus(id) { $0.restarts = 3 } } }
        let status = try await writer.updateStatus { $0.exitCode = 1 }.status
        #expect(status.restarts == 3 && status.exitCode == 1)
    }

    @Test("the operations of a deleted VM can still be finished")
    func deleted() async throws {
        try await writer.remove()
        try await perform(.operation, with: writer)
        #expect(try await fixture.repositories.operations.get(creation).status.state == .succeeded)
        #expect(await code { _ = try await writer.load() } == .notFound)
    }

    @Test("the old node sees a rebound VM as removed, and can remove its own run record")
    func watch() async throws {
        let run = try await writer.beginRun(slots: 0, keeping: nil).run
        let changes = fixture.machines.watch(node: fixture.node).makeAsyncIterator()
        _ = try await changes.next()
        try await rebind()
        let removed: MachineID? = if case .removed(let id)? = try await changes.next() { id } else { nil }
        #expect(removed == id)
        await #expect(throws: MachineRebound.self) { try await writer.load() }
        try await writer.removeRun(run.generation)
        #expect(try await fixture.repositories.runs.list(fixture.node).items.isEmpty)
    }
}
