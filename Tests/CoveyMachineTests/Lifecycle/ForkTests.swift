import CoveyModel
import CoveySystem
import Testing

/// As many as a host of two processors gets through in a moment.
@Suite("Forks of running machines", .tags(.machine), .serialized)
struct ForkTests {
    @Test("3 copies go on from one moment, each as itself, and what the machine was doing goes on")
    func copies() async throws { try await RunningForks(count: 3).run() }
}

@Suite("Many forks of a running machine", .tags(.machine), .serialized)
struct LongForkTests {
    @Test("20 copies go on from one moment, each as itself, and what the machine was doing goes on")
    func copies() async throws { try await RunningForks(count: 20).run() }
}

/// Copies of a machine with a counter, servers, a hook and a connection, looked at one by one.
private struct RunningForks {
    let count: Int

    /// What a machine says of itself: what it counted with random texts, what its hook wrote, its name, its clock.
    private struct Seen {
        var lines: [String]
        var texts: [String]
        var hook: String
        var name: String
        /// Whether the clock was right: seconds that were not between the question and the answer.
        var late: Int
        var connections: String

        init(_ host: TestHost, _ name: String) async throws {
            let asked = Self.seconds()
            let script = "hostname; date +%s; netstat -tn | grep -c ESTABLISHED; cat /tmp/hook; echo -; cat /tmp/n"
            let words = try await host.guest(name, script).text.split(separator: "\n").map { String($0) }
            let parts = words.split(separator: "-", maxSplits: 1).map { Array($0) }
            guard let head = parts.first, head.count >= 3 else {
                throw CoveyError(.failure, "vm \(name) says \(words)")
            }
            self.name = head[0]
            let clock = Int(head[1]) ?? 0
            late = max(asked - clock, clock - Self.seconds(), 0)
            connections = head[2]
            hook = head.dropFirst(3).joined(separator: " ")
            lines = parts.count > 1 ? parts[1] : []
            texts = lines.compactMap { $0.split(separator: " ").last.map { String($0) } }
        }

        private static func seconds() -> Int { Int(wallClockTime().milliseconds / 1000) }
    }

    func run() async throws {
        try await TestHost.with(kernel: true) { host in
            try await host.create("peer", "--memory", "128M")
            let counter =
                "i=0; while :; do i=$((i+1)); echo $i $(cat /proc/sys/kernel/random/uuid) >> /tmp/n; sleep 0.3; done"
            try await host.succeed(
                "run", "-d", "--name", "seed", "--memory", "128M", "busybox", "--", "sh", "-c", counter)
            try await host.ready("seed")
            let hook = "/etc/covey/fork.d/mark"
            _ = try await host.guest(
                "seed",
                "mkdir -p /etc/covey/fork.d; printf '#!/bin/sh\\necho $COVEY_HOSTNAME >> /tmp/hook\\n' > \(hook); chmod +x \(hook)"
            )
            try await host.succeed(
                "exec", "-d", "seed", "--", "sh", "-c", "while :; do nc -l -p 7777 -e hostname; done")
            try await host.succeed("exec", "-d", "seed", "--", "sh", "-c", "sleep 10000 | nc -l -p 8888 > /tmp/got")
            try await host.succeed(
                "exec", "-d", "peer", "--", "sh", "-c",
                "i=0; while :; do i=$((i+1)); echo $i; sleep 0.3; done | nc seed.vm 8888")
            try await eventually("the connection carries") {
                try await host.guest("seed", "cat /tmp/got").lines.count > 3
            }
            let names = try await host.run(["fork", "seed", "--count", "\(count)"], limit: .seconds(300))
            try #require(names.code == 0)
            #expect(names.lines == (1..<count + 1).map { "seed-\($0)" }, "\(names)")
            #expect(names.error.contains("shared with \(count) copies"), "\(names.error)")

            let source = try await Seen(host, "seed")
            let carried = try await host.guest("seed", "cat /tmp/got").lines.count
            var texts = Set(source.texts)
            var sum = source.texts.count
            #expect(source.name == "seed" && source.hook == "")
            for name in names.lines {
                let seen = try await Seen(host, name)
                #expect(seen.name == name && seen.hook == name, "\(name): \(seen.name) \(seen.hook)")
                #expect(seen.late <= 5 && seen.connections == "0", "\(name): \(seen.late) \(seen.connections)")
                #expect(
                    seen.lines.compactMap { $0.split(separator: " ").first.flatMap { Int($0) } }
                        == (0..<seen.lines.count).map { $0 + 1 }, "\(name)")
                let shared = zip(seen.texts, source.texts).prefix { $0 == $1 }.count
                #expect(shared > 0 && shared < seen.texts.count, "\(name) goes on, and not as the machine does")
                texts.formUnion(seen.texts.dropFirst(shared))
                sum += seen.texts.count - shared
                let answer = try await host.guest("peer", "nc \(try await host.address(name)) 7777 < /dev/null")
                #expect(answer.text == "\(name)\n", "\(answer)")
            }
            #expect(texts.count == sum, "two machines drew the same random number")
            try await eventually("the connection goes on") {
                try await host.guest("seed", "cat /tmp/got").lines.count > carried
            }
            let got = try await host.guest("seed", "cat /tmp/got").lines
            #expect(got == (1..<got.count + 1).map { "\($0)" })
            #expect(try await host.inspect("seed").status.restarts == 0)
            #expect(try await host.succeed("doctor", "--leaks").code == 0)

            // A copy is a machine like any other: it can be forked, restarted, and outlives what it was copied from.
            let further = try await host.run(["fork", "seed-1", "--name", "other"], limit: .seconds(120))
            #expect(further.code == 0 && further.error.contains("copied once into a new template"), "\(further)")
            try await host.succeed("vm", "rm", "-f", "seed", "seed-2")
            #expect(try await Seen(host, "other").name == "other")
            try await host.succeed("vm", "restart", "seed-3")
            try await host.ready("seed-3", generation: 2)
            #expect(try await host.guest("seed-3", "hostname; cat /etc/covey/fork.d/mark").lines.first == "seed-3")
        }
    }
}
