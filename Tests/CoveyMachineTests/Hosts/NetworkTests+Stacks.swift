import Testing

extension NetworkTests {
    @Test("the copy of a stack finds its own members at the original's addresses, and a connection wakes it")
    func stackCopy() async throws {
        try await NetworkScope.use { host, network in
            try await host.create("back", "--label", "covey.stack=site")
            try await host.create("front", "--label", "covey.stack=site", "-p", "8080:80")
            try await host.serve("back", "original")
            try await host.serve("front", "front")
            let forked = try await host.succeed("stack", "fork", "site", "--as", "pr", "--egress", "open").text
            let port = try #require(forked.firstMatch(of: /127\.0\.0\.1:(\d+):80/)).1
            try await host.succeed("exec", "pr-back", "--", "sh", "-c", "echo copy >/srv/www/x")
            let fetch = "timeout 30 wget -qO- http://\(try await host.address("back"))/x http://back.vm/x"
            #expect(try await host.guest("pr-front", fetch).lines == ["copy", "copy"])
            #expect(try await host.guest("front", fetch).lines == ["original", "original"])

            try await host.succeed("stack", "set", "pr", "--idle", "3s")
            try await eventually("the copy sleeps", within: .seconds(120)) {
                try await host.succeed("ps").lines.count { $0.contains("asleep") } == 2
            }
            let served = try await network.run("timeout 25 busybox wget -qO- http://127.0.0.1:\(port)/x")
            #expect(served.text == "front\n", "\(served)")
            try await host.succeed("stack", "rm", "pr", "--volumes")
            #expect(try await host.succeed("stack", "ls", "-q").lines == ["site"])
        }
    }
}
