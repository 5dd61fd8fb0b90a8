import CoveySystem
import Dispatch
import Glibc
import Testing

@testable import CoveyHostNetwork

@Suite("A tap whose descriptor a starting process has inherited") struct TapDeviceTests {
    /// Keeps a copy of the tap's descriptor for a while, as a child does between `clone` and `execve`.
    private static func inherit(_ tap: String) throws {
        let number = try listFolder("/proc/self/fdinfo").first {
            (try? readText("/proc/self/fdinfo/\($0)"))?.contains("iff:\t\(tap)\n") == true
        }
        let copy = fcntl(try #require(number.flatMap { Int32($0) }), F_DUPFD_CLOEXEC, 0)
        DispatchQueue.global().asyncAfter(deadline: .now() + .milliseconds(200)) { close(copy) }
    }

    @Test("it can be opened as soon as it is created") func created() async throws {
        let link = try await NetworkNamespace.withDefaults().run {
            try TapDevice.make("inherited0", owner: 0) { try Self.inherit("inherited0") }
            try TapDevice.setOwner("inherited0", 1234)
            var netlink = try NetlinkSocket()
            return try netlink.link(named: "inherited0")
        }
        #expect(link?.owner == 1234)
    }

    @Test("it is gone as soon as its creation has failed") func failed() async throws {
        let links = try await NetworkNamespace.withDefaults().run {
            do {
                try TapDevice.make("inherited1", owner: 0) {
                    try Self.inherit("inherited1")
                    throw CancellationError()
                }
            } catch is CancellationError {}
            var netlink = try NetlinkSocket()
            return try netlink.links()
        }
        #expect(links.map(\.name) == ["lo"])
    }
}
