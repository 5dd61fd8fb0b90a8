import CoveyModel
import CoveyRepositories
import Testing

@Suite("Replacing a VM", .timeLimit(.minutes(1)))
struct SuccessorsTests {
    private let fixture: Fixture
    private let old: VirtualMachine
    private let successor: Successor
    private var successors: Successors { fixture.repositories.successors }

    init() async throws {
        fixture = try await Fixture()
        old = try await fixture.create("web")
        var spec = MachineSpec(image: "next")
        spec.ports = [try #require(PublishedPort("8000:80"))]
        successor = Successor(of: old, labels: [:], spec: spec, node: fixture.node, ttl: nil, requestID: "replace")
        _ = try await successors.begin(successor, expected: Revision(old.metadata.revision))
    }

    @Test("the name goes to the successor, whoever asks first, and a repeat returns the same VM")
    func holdsName() async throws {
        #expect(await code { _ = try await fixture.create("web", request: "early") } == .conflict)
        try await fixture.machines.remove(old.metadata.id)
        #expect(await code { _ = try await fixture.create("web", request: "late") } == .conflict)
        let made = try await fixture.machines.get(.standard, "web")
        #expect(made.spec.image == "next")
        #expect(try await successors.create(successor).machine == made)
        #expect(try await successors.result(of: "replace", .standard, "web")?.machine == made)
        #expect(await code { _ = try await successors.result(of: "replace", .standard, "other") } == .conflict)
        #expect(try await fixture.store.keys("successor/").isEmpty)
    }

    @Test("removing the old VM cancels its successor")
    func cancelled() async throws {
        _ = try await fixture.machines.updateSpec(old.metadata.id, kind: .deleteMachine) {
            $0.markDeleted(because: .requested)
        }
        try await fixture.machines.remove(old.metadata.id)
        #expect(await code { _ = try await successors.create(successor) } == .conflict)
        #expect(try await fixture.create("web", request: "again").spec.image == "debian")
    }

    @Test("a successor that cannot be created frees the name, and an event says why")
    func dropped() async throws {
        try await fixture.machines.remove(old.metadata.id)
        let rival = try await fixture.create("rival")
        _ = try await fixture.machines.updateSpec(rival.metadata.id) {
            $0.ports = [try #require(PublishedPort("8000:81"))]
        }
        #expect(try await fixture.create("web", request: "again").spec.image == "debian")
        let events = try await fixture.repositories.events.list(.standard).items
        #expect(
            events.contains { $0.message.contains("its successor cannot be created") && $0.message.contains("8000") })
    }
}
