import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Testing

@testable import CoveyNode

extension Pair {
    /// Expects a node to have no run, uid slot, file or volume of the VM.
    fileprivate func expectNothing(on rig: Rig) async throws {
        try await a.eventually("the other node is clean") {
            try await a.store.list("node/\(rig.node)/").entries.allSatisfy {
                !"\($0.key)\(String(decoding: $0.value, as: UTF8.self))".contains("\(id)")
            }
                && !fileExists(rig.layout.folder(id)) && !fileExists("\(rig.folder)/volumes/\(volume)")
        }
        #expect(try listFolder(rig.layout.copies) == [])
    }
}

@Suite(.timeLimit(.minutes(10))) struct LiveMigrationTests {
    @Test("a VM moves back and forth without a stop, and leaves nothing behind")
    func thereAndBack() async throws {
        try await Pair.with { pair in
            for (target, source) in [(pair.b, pair.a), (pair.a, pair.b), (pair.b, pair.a)] {
                let operation = try await pair.a.wait(pair.migrate(to: target, .live))
                #expect(operation.status.state == .succeeded, "\(operation.status)")
                try await pair.expectNothing(on: source)
                try await pair.expectIntact(on: target)
            }
            let status = try await pair.a.repositories.machines.get(pair.id).status
            #expect(status.runGeneration == 4 && status.lastEnd == nil && status.restarts == 0)
        }
    }

    @Test("if either VMM fails, the VM continues where it was", arguments: ["launch", "mirror", "load"])
    func failure(of call: String) async throws {
        try await Pair.with { pair in
            pair.a.host.fail(call, times: 1, with: CoveyError(.exhausted, "no space"))
            let operation = try await pair.a.wait(pair.migrate(to: pair.b, .live))
            #expect(operation.status.error?.message == "no space")
            try await pair.expectNothing(on: pair.b)
            try await pair.expectIntact(on: pair.a)
            #expect(pair.a.host.living(pair.id).map(\.cpusRun) == [true])
            #expect(try await pair.a.wait(pair.migrate(to: pair.b, .live)).status.state == .succeeded)
        }
    }

    @Test(
        "after a crash at any step exactly one intact VM runs",
        arguments: ["arrival.begun", "arrival.linked", "live.launched", "live.sent", "live.loaded", "live.rebound"])
    func crash(at point: String) async throws {
        let (died, death) = AsyncStream<Void>.makeStream()
        let faults = FaultPoints { reached in
            guard reached == point else { return }
            death.finish()
            throw FaultInjected(point: point)
        }
        try await Pair.with(faults: faults) { pair in
            let operation = try await pair.migrate(to: pair.b, .live)
            try await died.end()
            try await pair.restartAgents()
            let hasMoved = try await pair.a.wait(operation).status.state == .succeeded
            #expect(hasMoved == (point == "live.rebound"))
            if !hasMoved { try await pair.expectNothing(on: pair.b) }
            try await pair.a.eventually("one VMM is left, and runs") {
                pair.a.host.living(pair.id).map(\.cpusRun) == [true]
            }
            try await pair.expectIntact(on: hasMoved ? pair.b : pair.a)
        }
    }

    @Test("the files of an abandoned live migration are not taken for those of the next move")
    func abandoned() async throws {
        try await Pair.with { pair in
            let folder = pair.b.layout.folder(pair.id)
            try makeFolder(folder)
            try writeFileAtomically("\(folder)/move", Array("1 live-2 \(pair.volume)".utf8))
            try writeFileAtomically(pair.b.layout.disk(pair.id), Array("partial".utf8))
            _ = try await pair.a.wait(pair.migrate(to: pair.b))
            try await pair.expectIntact(on: pair.b)
        }
    }

    @Test("a takeover and its failure exclude each other, whichever is written first")
    func arbitration() async throws {
        for first in ["source", "target gives up", "spec", "takeover"] {
            try await Pair.with { pair in
                for rig in [pair.a, pair.b] { await rig.kill() }
                _ = try await pair.migrate(to: pair.b, .live)
                let (machines, takeovers) = (pair.a.repositories.machines, pair.a.repositories.takeovers)
                let request = try #require(try await machines.get(pair.id).pendingMigration)
                let takeover = try await takeovers.begin(
                    pair.id, request: request.id, from: pair.a.node, on: pair.b.node)
                let prepared = try await takeovers.prepare(takeover) { _ in }
                let source = machines.writer(for: pair.id, on: pair.a.node)
                func fail() async throws {
                    try await source.updateStatus {
                        $0.migrated = MigrationOutcome(request, error: CoveyError(.failure, "x"))
                    }
                }
                switch first {
                case "source": try await fail()
                case "target gives up": #expect(try await takeovers.abandon(takeover.run, on: pair.b.node))
                case "spec": try await source.updateSpec { $0.wanted = .paused }
                default:
                    for _ in 0..<2 { try await takeovers.complete(takeover, prepared: prepared) { _ in } }
                    await #expect(throws: MachineRebound.self) { try await fail() }
                    #expect(try await !takeovers.abandon(takeover.run, on: pair.b.node))
                    return
                }
                await #expect(throws: CoveyError.self) {
                    try await takeovers.complete(takeover, prepared: prepared) { _ in }
                }
                #expect(try await machines.get(pair.id).status.node == pair.a.node)
            }
        }
    }
}
