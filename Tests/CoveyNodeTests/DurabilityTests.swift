import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Synchronization
import Testing

@testable import CoveyNode

@Suite(.timeLimit(.minutes(10))) struct DurabilityTests {
    /// Counts the commits that a store must flush.
    private final class Flushes: StoreWrapper {
        let base: any Store
        let count = Atomic(0)

        init(_ base: any Store) { self.base = base }

        func transact(_ transaction: Transaction) async throws -> TransactionResult {
            let result = try await base.transact(transaction)
            if result.succeeded, !transaction.isReadOnly, !transaction.isProgress { count.add(1, ordering: .relaxed) }
            return result
        }
    }

    @Test("the node flushes five commits for a VM that removes itself")
    func flushes() async throws {
        try await Rig.with { rig in
            let store = Flushes(rig.store)
            try rig.start(repositories: try await Repositories.open(store, ids: Rig.ids, now: Rig.now))
            _ = try await rig.wait(rig.create("first").operation)
            let before = store.count.load(ordering: .relaxed)
            let (machine, creation) = try await rig.create("once", program: ["exit", "0"]) {
                $0.removeWhenStopped = true
            }
            try await rig.wait(machine.metadata.id, "gone") { $0 == nil }
            _ = try await rig.wait(creation)
            // The first VM's last flush may be counted too.
            #expect(store.count.load(ordering: .relaxed) - before <= 6)
        }
    }

    enum Damage: CaseIterable { case empty, missing, earlier }

    @Test(
        "a power cut that takes the handle and the last progress ends the run as any other", arguments: Damage.allCases)
    func powerCut(damage: Damage) async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, creation) = try await rig.create("web") { $0.onHostShutdown = .stayDown }
            let id = machine.metadata.id
            _ = try await rig.wait(creation)
            let path = rig.layout.handle(id)
            let earlier = try readFile(path)
            _ = try await rig.wait(try #require(try await rig.want(id, .restartMachine) { $0.restartRequest += 1 }))
            await rig.kill()
            rig.host.reboot(as: "second")
            try await rig.repositories.machines.updateStatus(id) { $0.phase = .starting }
            try writeFileAtomically(rig.layout.runRecord(id), [])
            if damage == .missing {
                try removeFile(path)
            } else {
                try writeFileAtomically(path, damage == .empty ? [] : earlier)
            }
            try rig.start()
            let down = try await rig.wait(id, "down") { $0?.status.phase == .stopped }
            #expect(down?.status.lastEnd == .hostDown && down?.status.runGeneration == 2)
            let start = try await rig.want(id, .startMachine) { $0.startRequest += 1 }
            #expect(try await rig.wait(try #require(start)).status.state == .succeeded)
        }
    }
}
