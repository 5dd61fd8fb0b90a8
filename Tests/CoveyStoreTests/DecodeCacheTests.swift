import CoveyModel
import Testing

@testable import CoveyRepositories
@testable import CoveyStore

@Suite struct DecodeCacheTests {
    /// Whether the cache had to decode. All entries have the same revision, as they can after a restore.
    private func misses(_ cache: DecodeCache, _ key: String, _ text: String) -> Bool {
        let entry = StoreEntry(
            key: StoreKey(key), value: Array(text.utf8), createRevision: Revision(1), modRevision: Revision(1),
            version: 1, lease: nil)
        var isMiss = false
        let value = cache.value(of: entry) {
            isMiss = true
            return text
        }
        #expect(value == text)
        return isMiss
    }

    @Test("decodes again only when the bytes have changed or were forgotten") func changes() {
        let cache = DecodeCache()
        #expect(["a", "a", "b", "b"].map { misses(cache, "/k", $0) } == [true, false, true, false])
        cache.forget(StoreKey("/k"))
        #expect(misses(cache, "/k", "b"))
    }

    @Test("keeps no more than its limit") func bounded() {
        let cache = DecodeCache(limit: 100)
        for number in 0..<50 { _ = misses(cache, "/\(number)", "ten bytes.") }
        #expect((0..<50).count { misses(cache, "/\($0)", "ten bytes.") } >= 40)
    }
}
