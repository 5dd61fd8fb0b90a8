import Testing

@Suite("Restrictions", .tags(.machine))
struct LongRestrictionTests {
    @Test("a guest cannot do what its options forbid, also in a shared VM and after a fork, a restore and a recreation")
    func table() async throws {
        try await DockerClients.run("restrictions", isLong: false, settings: "api:\n  listen: 0.0.0.0:7443\n")
    }
}
