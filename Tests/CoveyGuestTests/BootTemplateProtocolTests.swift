import CoveyGuestProtocol
import CoveyModel
import Testing

@Suite struct BootTemplateProtocolTests {
    private typealias Resume = BootTemplateProtocol.Resume
    private let clock = Timestamp(milliseconds: 1234)
    private let seed = [UInt8](repeating: 0xAB, count: 48)

    @Test("a guest reads what its host writes, and refuses a short seed")
    func line() {
        let resume = Resume(clock: clock, seed: seed, pluggedDevices: 3, sharesMemory: true)
        #expect(Resume(line: resume.line) == resume)
        #expect(Resume(line: Array(resume.line.prefix(40))) == nil)
    }

    @Test("a daemon of e13992a can build and resume a template with this agent")
    func released() {
        #expect(BootTemplateProtocol.ready.hasPrefix("boot template: waiting for the host"))
        let line = Array("1234 \(String(repeating: "ab", count: 48))\n".utf8)
        #expect(Resume(line: line) == Resume(clock: clock, seed: seed, pluggedDevices: 0, sharesMemory: false))
    }
}
