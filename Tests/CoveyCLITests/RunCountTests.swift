import ArgumentParser
import CoveyAPI
import CoveyModel
import Synchronization
import Testing

@testable import CoveyCLI
@testable import CoveyClient

@Suite(.timeLimit(.minutes(10))) struct RunCountTests {
    private func parse(_ options: String...) throws -> MachineRun {
        try #require(try RootCommand.parseAsRoot(["run"] + options + ["busybox"]) as? RunCommand).resolved()
    }

    @Test("several machines are made with -d alone, and numbered behind their name")
    func parsing() throws {
        #expect(try parse("-d", "--count", "3", "--name", "web").count == 3)
        #expect(try RootCommand.parseAsRoot(["run", "-d", "--count", "2", "--pool", "ci"]) is RunCommand)
        #expect(MachineRun.names("web", count: 3) == ["web-1", "web-2", "web-3"])
        #expect(MachineRun.names(nil, count: 2) == [nil, nil])
        for wrong in [["--count", "3"], ["-it", "--count", "2"], ["-d", "--count", "0"], ["-d", "--count", "1001"]] {
            #expect(throws: (any Error).self) { try RootCommand.parseAsRoot(["run"] + wrong + ["busybox"]) }
        }
    }

    @Test("what only one machine can have is not asked for several")
    func single() throws {
        for (option, value) in [
            ("-p", "8080:80"), ("--network", "default:ip=10.83.0.5"), ("--network", "default:mac=02:00:00:00:00:01"),
            ("--volume", "data:/data"),
        ] {
            #expect(try parse("-d", "--count", "1", option, value).count == 1)
            #expect(throws: (any Error).self, "\(option)") { try parse("-d", "--count", "2", option, value) }
        }
        #expect(try parse("-d", "--count", "2", "--network", "default", "--volume", "data:/data:ro").count == 2)
    }

    @Test("each machine has a request of its own")
    func requests() async throws {
        let command = try parse("-d", "--count", "2", "--name", "web", "--cpus", "2")
        let second = try await command.named("web-2", command.request)
        #expect(command.request.name == "web" && second.name == "web-2" && second.cpus == 2)
    }

    @Test("a few are asked for at a time, one that fails keeps no other from it, and the exit code tells")
    func failures() async throws {
        let command = try parse("-d", "--count", "40", "--name", "web")
        let asked = Mutex((now: 0, most: 0))
        var shown: [String] = []
        let code = try await command.makeEach { name in
            asked.withLock { asked in
                asked.now += 1
                asked.most = max(asked.most, asked.now)
            }
            await Task.yield()
            asked.withLock { $0.now -= 1 }
            let name = try #require(name)
            if name == "web-7" { throw CoveyError(.conflict, "vm web-7 exists already") }
            return Mutation(subject: RunCountTests.machine(name), operation: nil)
        } finish: { made in
            shown.append(made.subject.metadata.name)
        } leave: { _ in
            Issue.record("nobody interrupted it")
        }
        #expect(code == 125)
        #expect(shown == (1...40).filter { $0 != 7 }.map { "web-\($0)" })
        let most = asked.withLock { $0.most }
        #expect((1...MachineRun.atOnce).contains(most))
    }

    @Test("after an interruption the machines that are there already are seen to")
    func interrupted() async throws {
        let command = try parse("-d", "--count", "4", "--name", "web")
        var left: [String] = []
        let code = try await command.makeEach { name in
            let name = try #require(name)
            if name == "web-3" { throw CoveyError(.conflict, "vm web-3 exists already") }
            return Mutation(subject: RunCountTests.machine(name), operation: nil)
        } finish: { made in
            if made.subject.metadata.name != "web-1" { throw CoveyError(.cancelled, "interrupted") }
        } leave: { made in
            left.append(made.subject.metadata.name)
        }
        #expect(code == 130 && left == ["web-4"])
    }

    @Test("a claim notices each option that an older daemon has ignored")
    func ignoredClaim() {
        let options: [(inout PoolClaim) -> Void] = [
            { $0.labels = ["job": "7"] }, { $0.environment = ["A": "b"] }, { $0.ttl = .seconds(60) },
            { $0.egress = .closed },
        ]
        #expect(PoolClaim().isApplied(to: Self.machine("ci-1")))
        for set in options {
            var (claim, machine) = (PoolClaim(), Self.machine("ci-1"))
            set(&claim)
            #expect(!claim.isApplied(to: machine), "\(claim)")
            claim.apply(to: &machine.spec)
            (machine.metadata.labels, machine.spec.expiresAt) = (claim.labels, Timestamp(milliseconds: 1))
            #expect(claim.isApplied(to: machine), "\(claim)")
        }
    }

    private static func machine(_ name: String) -> VirtualMachine {
        VirtualMachine(
            metadata: Metadata(
                id: MachineID(high: 1, low: 1), name: name, tenant: "default", createdAt: Timestamp(milliseconds: 0)),
            spec: MachineSpec(image: "busybox"), status: MachineStatus())
    }
}
