import CoveyModel
import CoveySystem
import Testing

@Suite("Stacks are as their file declares them", .tags(.machine), .serialized, .sharedHost)
struct StackTests {
    private static let shop = """
        stack: shop
        volumes:
          data: { size: 16M }
        machines:
          web:
            image: busybox
            labels: { tier: web }
            after: [db]
          db:
            image: busybox
            volumes: ["data:/data"]
            env: { NAME: shop }
        """

    /// The actions of a run, by name.
    private func actions(_ outcome: Outcome) -> [String: String] {
        var actions: [String: String] = [:]
        for line in outcome.lines.dropFirst() {
            let words = line.split(separator: " ").map(String.init)
            if words.count > 2 { actions[words[2]] = words[0] }
        }
        return actions
    }

    @Test("what is declared is made, kept, changed and pruned, and what is exported is what is there")
    func life() async throws {
        let host = try await TestHost.current()
        let file = "\(host.folder)/stack.yaml"
        func apply(_ text: String, _ options: String...) async throws -> Outcome {
            try writeFileAtomically(file, Array(text.utf8), mode: 0o644)
            return try await host.run(["apply", "-f", file] + options, limit: .seconds(120))
        }
        let planned = try await apply(Self.shop, "--dry-run")
        #expect(actions(planned) == ["data": "create", "web": "create", "db": "create"], "\(planned)")
        #expect(try await host.isGone("db"))

        let made = try await apply(Self.shop)
        #expect(made.code == 0 && actions(made) == ["data": "create", "web": "create", "db": "create"], "\(made)")
        #expect(made.lines.map { $0.split(separator: " ")[2] }.dropFirst() == ["data", "db", "web"], "\(made)")
        #expect(try await host.succeed("exec", "db", "--", "sh", "-c", "echo $NAME; touch /data/x").text == "shop\n")
        #expect(try await host.succeed("vm", "ls", "-l", "covey.stack=shop", "-q").lines.sorted() == ["db", "web"])

        let again = try await apply(Self.shop)
        #expect(again.code == 0 && Set(actions(again).values) == ["keep"], "\(again)")
        let exported = try await host.succeed("export", "--stack", "shop").text
        #expect(actions(try await apply(exported)) == ["data": "keep", "db": "keep", "web": "keep"], "\(exported)")

        let first = try await host.inspect("web")
        let changed = try await apply(
            Self.shop.replacing("tier: web", with: "tier: front").replacing("after: [db]", with: "cpus: 2"))
        #expect(changed.code == 0 && actions(changed)["web"] == "restart", "\(changed)")
        let before = try await host.inspect("web")
        #expect(before.id == first.id && before.status.pid != first.status.pid)
        #expect(try await host.succeed("exec", "web", "--", "nproc").text == "2\n")
        #expect(try await host.succeed("vm", "ls", "-l", "tier=front", "-q").lines == ["web"])

        let fixed = try await apply(Self.shop.replacing("image: busybox\n    labels", with: "image: other\n    labels"))
        #expect(fixed.code == 4 && fixed.isClearError, "\(fixed)")
        #expect(fixed.error.contains("web cannot change its image (busybox, declared other)"), "\(fixed)")
        #expect(try await host.inspect("web").status.pid == before.status.pid)

        // One that cannot be made anew stays.
        let lost = try await apply(
            Self.shop.replacing("image: busybox\n    labels", with: "image: debian:no-such\n    labels"), "--replace")
        #expect(lost.code == 3 && lost.isClearError, "\(lost)")
        #expect(try await host.inspect("web").status.pid == before.status.pid)

        let small = "stack: shop\nvolumes:\n  data: { size: 32M }\n"
        #expect(
            actions(try await apply(small, "--prune", "--dry-run")) == [
                "data": "change", "db": "remove", "web": "remove",
            ])
        let pruned = try await apply("stack: shop\n", "--prune")
        #expect(pruned.code == 0 && actions(pruned) == ["db": "remove", "web": "remove"], "\(pruned)")
        #expect(try await host.isGone("db"))
        #expect(try await host.succeed("volume", "ls", "-q").lines == ["data"])
        try await host.succeed("volume", "rm", "data")
    }

    @Test("a broken file is refused with its line and column, and nothing is made")
    func broken() async throws {
        let host = try await TestHost.current()
        let machines = try await host.succeed("vm", "ls", "-q").lines
        let file = "\(host.folder)/broken.yaml"
        let text = Self.shop.replacing("env: { NAME: shop }", with: "memory: lots")
        try writeFileAtomically(file, Array(text.utf8), mode: 0o644)
        let refused = try await host.run("apply", "-f", file)
        #expect(refused.code == 2 && refused.isClearError, "\(refused)")
        #expect(refused.error.contains("\(file):12:13: \"lots\" is not valid for memory"), "\(refused)")
        #expect(try await host.succeed("vm", "ls", "-q").lines == machines)
        let missing = try await host.run("apply", "-f", "\(host.folder)/no.yaml")
        #expect(missing.code == 3 && missing.isClearError, "\(missing)")
    }
}
