internal import CoveyModel
internal import CoveyRepositories
internal import Testing

@Suite("Forking machines", .timeLimit(.minutes(1)))
struct ForkingTests {
    private func run(_ fixture: Fixture, _ machine: VirtualMachine) async throws {
        try await fixture.machines.updateStatus(machine.metadata.id) { status in
            status.phase = .running
            status.driver = .qemu
        }
    }

    @Test("a fork is asked for in one transaction, which wakes the node up")
    func transaction() async throws {
        let fixture = try await Fixture()
        let machine = try await fixture.create("web")
        try await run(fixture, machine)
        let before = try await fixture.store.currentRevision()
        let asked = try await fixture.machines.fork(
            machine.metadata.id, try ForkNames(count: 2, wished: nil), drivers: [.qemu], requestID: "r")
        #expect(try await fixture.store.currentRevision() == before.next)
        #expect(asked.machine.metadata.generation == machine.metadata.generation + 1)
        #expect(asked.machine.spec.fork?.names == ["web-1", "web-2"])
        let node = try await fixture.machines.list(node: fixture.node).items
        #expect(node.map(\.pendingFork) == [asked.machine.spec.fork])
        let operation = try #require(asked.operation)
        #expect(try await fixture.repositories.operations.get(operation.metadata.id).spec.generation == 2)
    }

    @Test("a machine that has still to boot anew does, though it is to be forked")
    func cold() async throws {
        let fixture = try await Fixture()
        let machine = try await fixture.create("web")
        _ = try await fixture.machines.updateSpec(machine.metadata.id) { $0.startsCold = true }
        let asked = try await fixture.machines.fork(
            machine.metadata.id, try ForkNames(count: 1, wished: nil), drivers: [.qemu], requestID: "r")
        #expect(asked.machine.spec.fork != nil && asked.machine.spec.startsCold)
    }

    @Test("of many that ask at once one is heard, and the others are told that it is being forked")
    func concurrent() async throws {
        let fixture = try await Fixture()
        let machine = try await fixture.create("web")
        try await run(fixture, machine)
        let codes = await withTaskGroup(of: ErrorCode?.self) { group in
            for number in 0..<12 {
                group.addTask {
                    await code {
                        _ = try await fixture.machines.fork(
                            machine.metadata.id, try ForkNames(count: nil, wished: nil), drivers: [.qemu],
                            requestID: "r\(number)")
                    }
                }
            }
            return await group.reduce(into: [ErrorCode?]()) { $0.append($1) }
        }
        #expect(codes.filter { $0 == nil }.count == 1)
        #expect(codes.filter { $0 == .conflict }.count == 11)
    }

    @Test("a machine that stops in between is not forked")
    func stops() async throws {
        let fixture = try await Fixture()
        let machine = try await fixture.create("web")
        try await run(fixture, machine)
        try await fixture.machines.updateStatus(machine.metadata.id) { $0.phase = .stopping }
        let error = try await refusal {
            _ = try await fixture.machines.fork(
                machine.metadata.id, try ForkNames(count: nil, wished: nil), drivers: [.qemu], requestID: "r")
        }
        #expect(error?.code == .conflict)
        #expect(try await fixture.machines.get(machine.metadata.id).spec.fork == nil)
    }

    @Test(
        "more copies than a network has addresses for are refused before anything is asked for; those that rest count")
    func addresses() async throws {
        let fixture = try await Fixture()
        try await fixture.network("narrow", "10.90.0.0/28")
        let machine = try await fixture.machine("web", on: ["narrow"])
        let gone = try await fixture.machine("gone", on: ["narrow"])
        try await run(fixture, machine)
        try await fixture.machines.remove(gone.metadata.id)
        func fork(_ count: Int) async throws -> CoveyError? {
            try await refusal {
                _ = try await fixture.machines.fork(
                    machine.metadata.id, try ForkNames(count: count, wished: nil), drivers: [.qemu],
                    requestID: "r\(count)")
            }
        }
        let many = try await fork(11)
        #expect(many?.code == .exhausted)
        #expect(many?.message.contains("has 12 addresses for VMs: 1 are in use, and 1 are reserved") == true)
        #expect(many?.message.hasSuffix("and each of 11 copies needs one") == true, "\(many?.message ?? "")")
        #expect(try await fixture.machines.get(machine.metadata.id).spec.fork == nil)
        #expect(try await fork(10) == nil)
    }
}
