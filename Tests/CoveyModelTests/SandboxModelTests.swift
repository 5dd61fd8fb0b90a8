import CoveyModel
import Testing

@Suite("The values that sandboxes depend on") struct SandboxModelTests {
    @Test("a rule for HTTP requests reads as it is written")
    func scopes() {
        for text in ["https://a.example", "GET|HEAD https://*.a.example:8443/v1/*", "http://a.example/x,b.example:22"] {
            #expect(EgressPolicy(text)?.description == text)
        }
        for text in [
            "https://10.0.0.1/", "https://a.example/*/x", "GET a.example", "GET| https://a.example",
            "https://a.example/?q",
        ] {
            #expect(EgressPolicy(text) == nil, "\(text)")
        }
    }

    @Test("the log of connections is bounded, counts repeats, and has only printable names")
    func log() {
        var log = ConnectionLog()
        for index in 0..<1500 {
            for name in ["\(index)", "a\u{1B}[2J\n"] {
                log.add(
                    ConnectionRecord(
                        ConnectionAttempt("dns", .denied, name: name), at: Timestamp(milliseconds: Int64(index))))
            }
        }
        #expect(log.records.count <= ConnectionLog.limit)
        #expect(log.records.first { $0.attempt.name == "a?[2J?" }?.count == 1500)
    }

    @Test("a paused TTL deletes nothing, and goes on when the VM runs")
    func pendingTTL() {
        let start = Timestamp(milliseconds: 0)
        var spec = MachineSpec(image: "busybox")
        spec.setTTL(.seconds(300), at: start)
        spec.wanted = .stopped
        spec.pauseTTL(at: start.advanced(by: .seconds(100)))
        spec.beginTTL(at: start.advanced(by: .seconds(101)))
        #expect(!spec.isDeletedAtExpiry)
        spec.wanted = .running
        spec.beginTTL(at: start.advanced(by: .seconds(1000)))
        #expect(spec.isDeletedAtExpiry && spec.expiresAt == start.advanced(by: .seconds(1200)))
    }

    @Test("a built-in image covers no source with other packages")
    func builtIn() {
        for image in BuiltInImage.allCases { #expect(image.covers(image.source)) }
        #expect(!BuiltInImage.dev.covers(BuiltInImage.docker.source))
        #expect(
            !BuiltInImage.builder.covers(
                .debian(suite: "trixie", options: DebianOptions(packages: ["docker.io", "cron"]))))
    }
}
