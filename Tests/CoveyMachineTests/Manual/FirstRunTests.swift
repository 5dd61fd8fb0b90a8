import Testing

@Suite("The first run on a host without a kernel", .tags(.machine))
struct FirstRunTests {
    @Test("two first runs at once import Debian's kernel once, and --kernel and --dry-run import nothing")
    func firstRun() async throws {
        // The daemon needs apt, which it cannot reach from a namespace of its own.
        try await TestHost.with(networking: false, templates: false) { host in
            let named = try await host.run("run", "--rm", "--kernel", "nosuch", "busybox", "true")
            #expect(named.code == 125 && named.error.contains("kernel nosuch does not exist"), "\(named)")
            let planned = try await host.run("run", "--dry-run", "busybox", "true")
            #expect(planned.code == 125 && planned.error.contains("there is no kernel to boot"), "\(planned)")
            let before = try await host.succeed("kernel", "ls", "-q").lines
            #expect(before.isEmpty)

            // A cancelled import must not block the next one.
            try await host.succeed("kernel", "import", "-d", "debian")
            let operation = try await host.succeed("operation", "ls", "-q").lines.joined()
            try await eventually("the import runs") { try await host.succeed("kernel", "ls").text.contains("building") }
            try await host.succeed("operation", "cancel", operation)
            try await eventually("the kernel is gone") { try await host.succeed("kernel", "ls", "-q").lines.isEmpty }

            async let other = host.succeed("run", "--rm", "busybox", "uname", "-r", limit: .seconds(400))
            let first = try await host.succeed(
                "run", "--rm", "--volume", "data:/data", "busybox", "uname", "-r", limit: .seconds(400))
            let second = try await other
            let kernels = try await host.succeed("kernel", "ls", "-q").lines
            #expect(kernels.count == 1)
            #expect(first.lines == kernels, "\(first)")
            #expect(second.lines == kernels, "\(second)")
            let importers: [Outcome] = [first, second].filter { $0.error.contains("importing Debian's") }
            #expect(importers.count == 1, "\(first), \(second)")
        }
    }
}
