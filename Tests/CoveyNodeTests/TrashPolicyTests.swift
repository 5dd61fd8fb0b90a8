import CoveyModel
import Testing

@testable import CoveyNode

@Suite("What enters and leaves the trash")
struct TrashPolicyTests {
    private let policy = TrashPolicy(time: .seconds(100), limit: .gibibytes(10))
    private let now = Timestamp(milliseconds: 1_000_000)

    private func item(_ tenant: String, _ age: Int, _ gibibytes: Int64, _ rank: TrashPolicy.Rank = .volume)
        -> TrashPolicy.Item
    {
        TrashPolicy.Item(
            path: "\(tenant)\(age)", tenant: tenant, rank: rank, at: now.advanced(by: .seconds(-age)),
            size: ByteCount(gibibytes << 30), isVolume: rank == .volume)
    }

    private func evicted(_ items: [TrashPolicy.Item], free: Int64 = 1000) -> [String] {
        policy.evictions(among: items, free: .shared(ByteCount(free << 30)), at: now).map(\.item.path).sorted()
    }

    private func obstacle(
        _ new: [TrashPolicy.Item], beside items: [TrashPolicy.Item] = [], isTimer: Bool = false, free: Int64 = 1000
    ) -> String {
        policy.obstacle(to: new, beside: items, sparesVolumes: isTimer, free: .shared(ByteCount(free << 30)), at: now)
            ?? ""
    }

    @Test("a file system that is short of space loses only its own entries")
    func twoFileSystems() {
        let items = [item("a", 1, 1), item("a", 2, 1, .rootDisk)]
        func evicted(volumes: ByteCount, others: ByteCount) -> [String] {
            policy.evictions(among: items, free: .apart(volumes: volumes, others: others), at: now).map(\.item.path)
        }
        #expect(evicted(volumes: .gibibytes(50), others: ByteCount(0)) == ["a2"])
        #expect(evicted(volumes: ByteCount(0), others: .gibibytes(50)) == ["a1"])
    }

    @Test("an entry stays for its time")
    func time() { #expect(evicted([item("a", 99, 1), item("a", 100, 1)]) == ["a100"]) }

    @Test("a tenant above its cap loses its own oldest entries, and one that is too large evicts no other")
    func cap() {
        #expect(evicted([item("a", 1, 6), item("a", 2, 6), item("b", 50, 9)]) == ["a2"])
        #expect(evicted([item("a", 1, 11), item("a", 2, 6)]) == ["a1"])
        let many = (0...TrashPolicy.mostEntriesPerTenant).map { _ in item("a", 1, 0) }
        #expect(evicted(many + [item("b", 50, 1), item("a", 2, 0, .rootDisk)]) == ["a1"])
    }

    @Test("on a short disk the oldest go, until the trash takes no more than it leaves")
    func space() {
        let items = [item("a", 1, 4), item("b", 2, 4), item("c", 3, 4)]
        #expect(evicted(items, free: 12).isEmpty)
        #expect(evicted(items, free: 5) == ["c3"])
        #expect(evicted([item("a", 1, 1)], free: 1) == ["a1"])
    }

    @Test("copies and root disks go before a volume, however old that is")
    func ranks() {
        let items = [item("a", 1, 4, .redundant), item("a", 2, 4, .rootDisk), item("a", 90, 4)]
        #expect(evicted(items) == ["a1"])
        #expect(evicted(items, free: 0) == ["a1", "a2"])
    }

    @Test("it admits only what would stay, all together, and a timer pushes out no volume")
    func admission() {
        #expect(obstacle([item("a", 0, 6)], beside: [item("a", 5, 6)]) == "")
        #expect(obstacle([item("a", 0, 6), item("a", 1, 6)]).contains("trash.limit"))
        #expect(obstacle([item("a", 0, 0)], free: 1).contains("free space"))
        #expect(obstacle([item("a", 0, 6, .rootDisk)], beside: [item("a", 5, 6)]).contains("trash.limit"))
        #expect(obstacle([item("a", 0, 6)], beside: [item("a", 5, 6)], isTimer: true).contains("trash.limit"))
        #expect(
            obstacle([item("a", 0, 6)], beside: [item("a", 5, 6, .rootDisk), item("a", 100, 6)], isTimer: true) == "")
    }
}
