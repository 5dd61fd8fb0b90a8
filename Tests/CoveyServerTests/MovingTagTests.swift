import CoveyClient
import CoveyModel
import Testing

@Suite(.timeLimit(.minutes(10))) struct MovingTagTests {
    @Test(
        "a name moves in both its spellings, VMs keep their image, and a shared image keeps its name",
        arguments: ["app", "app:latest"])
    func moves(name: String) async throws {
        try await TestServer.withNetworks { test, client in
            let (old, new) = try await (test.addImage("app"), test.addImage("next"))
            let machine = try await client.machines.create(MachineRequest(image: "app:latest")).subject
            _ = try await client.images.share("app", true)
            #expect(await failure { try await client.images.rename(new, to: name) }?.code == .conflict)
            _ = try await client.images.share("app", false)
            for spelling in ["app", "app:latest"] {
                try await client.images.rename(new, to: name)
                #expect(try await client.images.get(spelling).metadata.id == new.metadata.id)
            }
            #expect(
                try await client.images.list().map(\.metadata.name) == [name, "debian", "untagged/\(old.metadata.id)"])
            #expect(try await client.machines.get(machine.metadata.name).spec.imageID == old.metadata.id)
            #expect(await failure { try await client.images.get("debian:latest") }?.code == .notFound)
        }
    }
}
