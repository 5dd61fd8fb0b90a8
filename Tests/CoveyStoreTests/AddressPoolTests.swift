internal import CoveyModel
internal import CoveyRepositories
internal import CoveyTesting
internal import Testing

@Suite("Networks beside a VPN's routes") struct AddressPoolTests {
    private func blocks(_ texts: [String]) -> [AddressBlock] { texts.compactMap { AddressBlock($0) } }

    @Test(
        "the default network, a named block and a copy are created inside routes that cover the whole pool",
        arguments: [["0.0.0.0/1", "128.0.0.0/1", "8000::/1"], ["10.0.0.0/8", "172.16.0.0/12", "fc00::/7"]])
    func covered(routes: [String]) async throws {
        let fixture = try await Fixture()
        let networks = fixture.networks
        let pool = AddressPool(remoteRoutes: blocks(routes + ["10.83.0.0/16"]))
        let own = blocks(["10.84.0.0/24"])
        let first = try await networks.ensureDefault(avoiding: own, from: pool, withIPv6: true)
        #expect(first.spec.block.description == "10.84.16.0/20" && first.spec.block6 != nil)
        let named = try await networks.create(
            .standard, NetworkRequest(name: "a", block: AddressBlock("10.90.0.0/16")), from: pool, requestID: "a")
        var request = NetworkRequest(name: "copy")
        request.formerBlocks = [named.spec.block]
        let forked = try await networks.create(.standard, request, from: pool, requestID: "copy")
        #expect(forked.spec.block.description == "10.85.0.0/16")
        for block in ["10.83.0.0/16", "10.84.0.0/25"] {
            let error = try await refusal {
                _ = try await networks.create(
                    .standard, NetworkRequest(name: "b", block: AddressBlock(block)), avoiding: own, from: pool,
                    requestID: "b")
            }
            #expect(error?.code == .conflict, "\(block)")
        }
    }

    @Test("a block outside every route is preferred, and the configured ranges replace the built-in ones")
    func choice() {
        var pool = AddressPool(remoteRoutes: blocks(["10.0.0.0/8"]))
        #expect(pool.freeBlock(longest: 32, avoiding: [])?.description == "172.20.0.0/20")
        pool.ranges = blocks(["192.168.64.0/23"])
        #expect(pool.freeBlock(longest: 32, avoiding: blocks(["192.168.64.0/24"]))?.description == "192.168.65.0/24")
        #expect(pool.freeBlock(longest: 32, avoiding: blocks(["192.168.0.0/16"])) == nil)
        #expect(pool.freeBlock(longest: 20, avoiding: []) == nil)
    }
}
