import CoveyGuestProtocol
import CoveyModel
import CoveySystem
import Glibc
import Testing

@testable import CoveyGuest

@Suite struct RuntimeTests {
    @Test("an OOM kill is read from the kernel's log, and a cgroup's own is not")
    func victims() {
        let tail = ": Killed process 91 (a (b) c) total-vm:203400kB, anon-rss:199000kB, UID:0\n"
        let victim = OOMWatch.victim(in: Array("3,412,5100,-;Out of memory\(tail)".utf8))
        #expect(victim == OOMWatch.Victim(pid: 91, name: "a (b) c"))
        #expect(OOMWatch.victim(in: Array("3,412,5100,-;Memory cgroup out of memory\(tail)".utf8)) == nil)
        #expect(OOMWatch.victim(in: Array(";Out of memory: Killed process )(".utf8)) == nil)
    }

    @Test("a mount point is resolved through relative, dangling and circular links")
    func paths() throws {
        let root = "/tmp/cvy-guest-\(UInt32.random(in: .min ... .max))"
        try makeFolder("\(root)/var")
        defer { try? removeTree(root) }
        for (link, target) in [("var/run", "../run"), ("data", "\(root)/var/run/./x"), ("loop", "loop")] {
            try #require(symlink(target, "\(root)/\(link)") == 0)
        }
        #expect(resolvedPath("\(root)/data/y/") == "\(root)/run/x/y")
        #expect(resolvedPath("\(root)/loop") == "\(root)/loop")
        #expect(resolvedPath("/..") == "/")
    }
}
