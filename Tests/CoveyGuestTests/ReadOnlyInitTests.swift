import CoveyGuestProtocol
import CoveyModel
import CoveySystem
import Testing

@testable import CoveyGuest

@Suite("A read-only root under an image's own init") struct ReadOnlyInitTests {
    @Test("an init other than systemd is refused, and a command is not")
    func otherInit() throws {
        var runtime = RuntimeOptions()
        try ReadOnlyInit.check(GuestConfiguration(purpose: .imageInit(path: "/bin/sh"), runtime: runtime))
        runtime.readOnlyRoot = true
        try ReadOnlyInit.check(GuestConfiguration(purpose: .idle, runtime: runtime))
        let refused = GuestConfiguration(purpose: .imageInit(path: "/bin/sh"), runtime: runtime)
        let error = #expect(throws: CoveyError.self) { try ReadOnlyInit.check(refused) }
        #expect(error?.code == .unsupported)
    }

    @Test("systemd's unit that remounts the root is masked")
    func systemd() throws {
        let directory = "/tmp/cvy-guest-\(UInt32.random(in: .min ... .max))"
        for _ in 0..<2 { try ReadOnlyInit.prepare(units: directory) }
        #expect(try linkTarget("\(directory)/systemd-remount-fs.service") == "/dev/null")
        try removeTree(directory)
    }
}
