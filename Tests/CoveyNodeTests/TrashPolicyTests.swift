import CoveyModel
import Testing

@testable import CoveyNode

@Suite("What leaves the trash")
struct TrashPolicyTests {
    private let policy = TrashPolicy(time: .seconds(100), limit: .gibibytes(10))

    private func evicted(_ items: [(tenant: String, age: Int, gibibytes: Int64)], free: Int64 = 1000) -> [String] {
        let now = Timestamp(milliseconds: 1_000_000)
        let entries = items.map {
            TrashPolicy.Item(
                path: "\($0.tenant)\($0.age)", tenant: $0.tenant, at: now.advanced(by: .seconds(-$0.age)),
                size: ByteCount($0.gibibytes << 30))
        }
        return policy.evictions(among: entries, free: ByteCount(free << 30), at: now).map(\.path).sorted()
    }

    @Test("an entry stays for its time")
    func time() { #expect(evicted([("a", 99, 1), ("a", 100, 1)]) == ["a100"]) }

    @Test("a tenant above its cap loses its own oldest entries, and one that is too large evicts no other")
    func cap() {
        #expect(evicted([("a", 1, 6), ("a", 2, 6), ("b", 50, 9)]) == ["a2"])
        #expect(evicted([("a", 1, 11), ("a", 2, 6)]) == ["a1"])
        let many = (0...TrashPolicy.mostEntriesPerTenant).map { _ in ("a", 1, Int64(0)) }
        #expect(evicted(many + [("b", 50, 1)]) == ["a1"])
    }

    @Test("on a short disk the oldest go, until the trash takes no more than it leaves")
    func space() {
        #expect(evicted([("a", 1, 4), ("b", 2, 4), ("c", 3, 4)], free: 12).isEmpty)
        #expect(evicted([("a", 1, 4), ("b", 2, 4), ("c", 3, 4)], free: 5) == ["c3"])
        #expect(evicted([("a", 1, 1)], free: 1) == ["a1"])
    }
}
