import CoveyModel
import CoveyStorage
import Testing

@Suite(.timeLimit(.minutes(5))) struct AllowanceTests {
    @Test("a pull whose layers exceed the storage quota downloads none of them")
    func pull() async throws {
        let registry = try FakeRegistry(layerSize: 300_000)
        let puller = try Puller(quickSettings(plainHTTP: [registry.server.host]))
        let error = await StorageAllowance.$current.withValue(.init(tenant: "t", limit: 400_000, used: 200_000)) {
            await failure { _ = try await puller.pull(registry.reference) }
        }
        #expect(error?.code == .exhausted && error?.message.contains("storage quota") == true, "\(error as Any)")
        #expect(try puller.stored().whole == [] && puller.stored().partial == [])
    }
}
