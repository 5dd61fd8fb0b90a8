import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveySystem
import CoveyTesting
import CoveyVMM
import Testing

extension Rig {
    private static let folders = ["a", "b"].enumerated().map { index, name in
        SharedFolder(tag: "covey-share-\(index)", hostPath: "/srv/\(name)", path: "/\(name)", uid: 1000, gid: 100)
    }

    /// A machine with two folders.
    fileprivate func createSharing() async throws -> (machine: VirtualMachine, operation: CoveyModel.Operation) {
        try await create("web") { $0.shares = Self.folders }
    }

    /// The living processes that serve folders.
    fileprivate var servers: [String] {
        host.processes.filter { $0.value.share != nil && $0.value.exit == nil }.keys.sorted()
    }

    fileprivate func shares(_ machine: VirtualMachine?) -> Condition? {
        machine?.status.conditions.first { $0.type == "Shares" }
    }
}

@Suite("Shared folders on a node", .timeLimit(.minutes(10))) struct ShareTests {
    @Test("each folder is served before the VMM starts, is part of its handle, and nothing serves when it has ended")
    func life() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, created) = try await rig.createSharing()
            let id = machine.metadata.id
            #expect(try await rig.wait(created).status.state == .succeeded)
            #expect(rig.servers == ["share-\(id)-1-0", "share-\(id)-1-1"])
            let vmm = try #require(rig.host.living(id).first)
            #expect(vmm.plan.shares.map(\.processName) == rig.servers)
            #expect(vmm.plan.shares.map(\.tag) == ["covey-share-0", "covey-share-1"])
            let servers = rig.servers.compactMap { rig.host.processes[$0]?.identity.pid }
            #expect(servers.allSatisfy { $0 < vmm.identity.pid })
            try await rig.want(id, .stopMachine) { $0.wanted = .stopped }
            try await rig.wait(id, "stopped") { $0?.status.phase == .stopped }
            #expect(rig.servers.isEmpty && rig.host.processes.isEmpty)
        }
    }

    @Test("a daemon that comes back keeps what serves, and ends it with the machine")
    func adoption() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, created) = try await rig.createSharing()
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            let before = rig.servers
            await rig.kill()
            let agent = try rig.start()
            let seen = try await rig.wait(id, "running") { $0?.status.phase == .running }
            #expect(rig.servers == before && rig.shares(seen) == nil)
            #expect(try await agent.leaks().isEmpty)
            try await rig.want(id, .deleteMachine) { $0.markDeleted(because: .requested) }
            try await rig.wait(id, "gone") { $0 == nil }
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test(
        "an agent killed at any step of a start leaves no second server and none behind",
        arguments: ["start.folders", "start.shares", "start.launched", "start.handle", "start.resumed"])
    func killed(point: String) async throws {
        try await Rig.with { rig in
            let (reached, died) = AsyncStream<Void>.makeStream()
            try rig.start(
                faults: FaultPoints { name in
                    guard name == point else { return }
                    died.finish()
                    throw FaultInjected(point: point)
                })
            let (machine, created) = try await rig.createSharing()
            let id = machine.metadata.id
            try await reached.end()
            await rig.kill()
            try rig.start()
            #expect(try await rig.wait(created).status.state == .succeeded)
            let vmm = try #require(rig.host.living(id).first)
            #expect(rig.servers == vmm.plan.shares.map(\.processName))
            try await rig.want(id, .deleteMachine) { $0.markDeleted(because: .requested) }
            try await rig.wait(id, "gone") { $0 == nil }
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test("a server that ends while its machine runs is said, and the machine goes on; its next run has all again")
    func lost() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, created) = try await rig.createSharing()
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            rig.host.terminate("share-\(id)-1-1")
            let seen = try await rig.wait(id, "said") { rig.shares($0)?.state == .no }
            let said = try #require(rig.shares(seen))
            #expect(said.reason == "ShareLost" && said.message.contains("/srv/b at /b"))
            #expect(!said.message.contains("/srv/a"))
            #expect(seen?.status.phase == .running && rig.host.living(id).count == 1)
            let events = try await rig.repositories.events.list(.standard)
            #expect(events.items.contains { $0.message.contains("/srv/b at /b") })
            try await rig.want(id, .restartMachine) { $0.restartRequest += 1 }
            let again = try await rig.wait(id, "restarted") {
                $0?.status.runGeneration == 2 && $0?.status.phase == .running
            }
            #expect(rig.shares(again) == nil)
            #expect(rig.servers == ["share-\(id)-2-0", "share-\(id)-2-1"])
        }
    }

    @Test("a folder that cannot be served fails the start with its own reason, and leaves nothing")
    func refused() async throws {
        try await Rig.with { rig in
            try rig.start()
            rig.host.fail("share", with: CoveyError(.notFound, "the folder /srv/a does not exist"))
            let (machine, created) = try await rig.createSharing()
            let done = try await rig.wait(created)
            #expect(done.status.state == .failed && done.status.error?.message == "the folder /srv/a does not exist")
            try await rig.wait(machine.metadata.id, "gone") { $0 == nil }
            #expect(rig.servers.isEmpty)
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test("what serves a run that no record names is quarantined, and goes when asked for")
    func quarantine() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, created) = try await rig.createSharing()
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            await rig.kill()
            try await rig.forgetRecords(of: id)
            let agent = try rig.start()
            let found = try await agent.leaks().map(\.id)
            #expect(found.contains("process:share-\(id)-1-0") && found.contains("process:vm-\(id)-1"))
            for leak in found { try await agent.purge(leak) }
            #expect(rig.servers.isEmpty)
        }
    }
}
