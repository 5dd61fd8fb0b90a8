import CoveyModel
import Testing

@Suite struct InheritedEgressTests {
    @Test("a VM keeps its inherited policy if any of its networks now allows more")
    func kept() throws {
        let rules = try #require(EgressPolicy("example.com:443"))
        #expect(EgressPolicy.kept(from: [.closed], on: [.open]) == EgressPolicy.closed)
        #expect(EgressPolicy.kept(from: [rules], on: [nil]) == rules)
        #expect(EgressPolicy.kept(from: [rules, .closed], on: [rules, .open]) == rules)
    }

    @Test("a VM goes on inheriting if it gains nothing")
    func inherited() throws {
        let rules = try #require(EgressPolicy("example.com:443"))
        #expect(EgressPolicy.kept(from: [], on: []) == nil)
        #expect(EgressPolicy.kept(from: [rules, .closed], on: [rules, .closed]) == nil)
        #expect(EgressPolicy.kept(from: [rules], on: [.closed]) == nil)
        #expect(EgressPolicy.kept(from: [.open, .closed], on: [.open, .open]) == nil)
    }
}
