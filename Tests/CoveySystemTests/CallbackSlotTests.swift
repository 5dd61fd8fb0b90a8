import CoveySystem
import Testing

@Suite struct CallbackSlotTests {
    @Test("a stored closure runs at the same stack depth however often it was read")
    func depth() throws {
        let slot = CallbackSlot<@Sendable (Int) -> Int>()
        slot.set { argument in withUnsafePointer(to: argument) { Int(bitPattern: $0) } }
        let addresses = try (0..<100).map { try #require(slot.callback?($0)) }
        #expect(Set(addresses).count == 1)
    }
}
