import Testing

@Suite("VMs that take minutes to get ready", .tags(.machine), .host(networking: false))
struct LongReadinessTests {
    @Test("--timeout replaces the limit of three minutes")
    func timeout() async throws {
        let host = try await TestHost.current()
        let create: @Sendable (String, [String], String) async throws -> Outcome = { name, options, script in
            let words = ["vm", "create", "--name", name, "--ready", "tcp:80"] + options
            return try await host.run(words + ["busybox", "sh", "-c", script], limit: .seconds(700))
        }
        async let late = create("late", ["--timeout", "10m"], "sleep 190; exec httpd -f")
        async let never = create("never", ["--timeout", "5m"], "sleep 999")
        let plain = try await create("plain", [], "sleep 999")
        #expect(plain.code == 124 && plain.error.contains("not ready within 3m"), "\(plain)")
        let ready = try await late
        #expect(ready.code == 0 && ready.lines == ["late"], "\(ready)")
        #expect(try await host.inspect("late").isReady)
        let expired = try await never
        #expect(expired.code == 124 && expired.error.contains("vm never was not ready within 5m"), "\(expired)")
    }
}
