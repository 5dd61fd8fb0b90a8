import CoveyModel
import Testing

@Suite struct RuntimeTextTests {
    @Test("signals are read by number, name and real-time offset")
    func signals() {
        let known: [String: Int32] = ["15": 15, "int": 2, "SIGWINCH": 28, "SYS": 31, "SIGRTMIN+3": 37, "RTMAX": 64]
        for (text, number) in known { #expect(LinuxSignal.number(text) == number) }
        for text in ["", "0", "65", "SIG", "RTMIN+31", "TERM "] { #expect(LinuxSignal.number(text) == nil) }
    }

    @Test("ulimits are read as Docker writes them")
    func ulimits() throws {
        #expect(try ResourceLimit(text: "nofile=5").description == "nofile=5:5")
        #expect(try ResourceLimit(text: "MEMLOCK=1:unlimited").description == "memlock=1:-1")
        #expect(try ResourceLimit(text: "nofile=1:2").resource == 7)
        for text in ["", "nofile", "nofile=", "nofile=1:", "nofile=2:1", "core=-1:1", "core=-2", "x=1", "as=1:2:3"] {
            #expect(throws: CoveyError.self, "\(text)") { try ResourceLimit(text: text) }
        }
    }

    @Test("tmpfs options are kept, or converted to what the kernel reads")
    func tmpfs() throws {
        for text in ["/a", "/a:rw,noexec,size=64m,mode=1777,uid=5", "/a:size=50%"] {
            #expect(try TmpfsMount(text: text).description == text)
        }
        #expect(try TmpfsMount(text: "/a:size=1MiB").options == ["size=1048576"])
        for text in ["/a:size=", "/a:size=much", "/a:mode=9", "/a:uid=me", "/a:bind"] {
            #expect(throws: CoveyError.self, "\(text)") { try TmpfsMount(text: text) }
        }
    }
}
