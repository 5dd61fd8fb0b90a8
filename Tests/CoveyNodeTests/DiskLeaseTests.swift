import CoveyModel
import Synchronization
import Testing

@testable import CoveyNode

@Suite("Leases on disks")
struct DiskLeaseTests {
    let leases = DiskLeases()
    let id = Rig.ids.next(VirtualMachine.self)
    let volume = Rig.ids.next(Volume.self)

    @Test("each pair of activities shares a disk as the table says, and no other disk is affected")
    func pairs() throws {
        for holder in Activity.allCases {
            let held = try leases.acquire([.root(id)], for: holder)
            for newcomer in Activity.allCases {
                let lease = try? leases.acquire([.root(id)], for: newcomer)
                #expect((lease == nil) == (newcomer.outcome(during: holder) == .waits), "\(newcomer) during \(holder)")
                lease?.release()
                #expect(leases.allows(newcomer, on: .volume(volume)))
            }
            held.release()
            #expect(Activity.allCases.allSatisfy { leases.allows($0, on: .root(id)) })
        }
    }

    @Test("a lease takes all of its disks or none, and ends once")
    func whole() throws {
        let woken = Counter()
        leases.whenReleased { _ in woken.value.add(1, ordering: .relaxed) }
        let writer = try leases.acquire([.volume(volume)], for: .fileCopy)
        #expect(throws: DiskLeases.Conflict(disk: .volume(volume), holder: .fileCopy)) {
            try leases.acquire([.root(id), .volume(volume)], for: .idleCopy)
        }
        #expect(leases.allows(.start, on: .root(id)))
        writer.release()
        let first = try leases.acquire([.root(id)], for: .idleCopy)
        let second = try leases.acquire([.root(id)], for: .idleCopy)
        first.release()
        first.release()
        #expect(leases.obstacle(to: .start, on: .root(id)) == .idleCopy)
        second.release()
        let count = woken.value.load(ordering: .relaxed)
        #expect(leases.allows(.start, on: .root(id)) && count == 2)
    }

    @Test("a copy guest interrupts the final round, which then does not begin again")
    func interrupt() async throws {
        let (begun, begin) = AsyncStream<Void>.makeStream()
        async let round: Void = leases.runInterruptibly(.finalRound, on: .root(id)) {
            begin.finish()
            try await Task.sleep(for: .seconds(3600))
        }
        try await begun.end()
        let lease = try leases.acquire([.root(id)], for: .fileCopy)
        defer { lease.release() }
        await lease.takeOver()
        try await round
        try await leases.runInterruptibly(.finalRound, on: .root(id)) { Issue.record("the disk is in use") }
    }

    private final class Counter: Sendable { let value = Atomic(0) }
}
