import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Synchronization
import Testing

@testable import CoveyNode

/// Refuses all writes while `isFull` is set.
private final class FullStore: StoreWrapper {
    let base: any Store
    let isFull = Atomic(false)

    init(_ base: any Store) { self.base = base }

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        if isFull.load(ordering: .sequentiallyConsistent), !transaction.isReadOnly {
            throw CoveyError(.exhausted, "the disk is full")
        }
        return try await base.transact(transaction)
    }
}

@Suite(.timeLimit(.minutes(10))) struct FullStoreTests {
    @Test("a removal that a full disk has stopped ends when there is space, with the event of its loss")
    func removal() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            let store = FullStore(rig.store)
            let repositories = try await Repositories.open(store, ids: Rig.ids, now: Rig.now)
            try rig.start(clock: time.node, repositories: repositories, diskLeft: { ByteCount(0) })
            let id = try #require(try await rig.addVolume("data", holding: "rows").volumeID)

            store.isFull.store(true, ordering: .sequentiallyConsistent)
            let removal = try await rig.repositories.volumes.requestRemoval(
                id, disposal: .keepIfPossible, node: rig.node, requestID: "rm"
            ).operation
            try await rig.eventually("its file is gone") { !fileExists(rig.path(id)) }
            let later = time.clock.now.offset + .seconds(20)
            try await rig.eventually("time passes") {
                time.clock.advance(by: .seconds(1))
                return time.clock.now.offset > later
            }
            #expect(try await rig.repositories.volumes.get(id).spec.deleting)

            store.isFull.store(false, ordering: .sequentiallyConsistent)
            try await rig.eventually("it is removed, and an event says how") {
                time.clock.advance(by: .seconds(1))
                let state = try await rig.repositories.operations.get(removal.metadata.id).status.state
                let events = try await rig.repositories.events.list(.standard).items
                return state == .succeeded && events.contains { $0.message.contains("data: it is deleted for good") }
            }
        }
    }
}
