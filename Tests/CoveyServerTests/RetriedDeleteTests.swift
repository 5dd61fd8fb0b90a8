import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import GRPCCore
import Testing

@testable import CoveyClient

/// Once it is armed, the next delete is committed, and then fails as if the connection to the daemon had broken.
private final class ResponseLosingStore: StoreWrapper {
    let base: any Store = MemoryStore()
    let isArmed = Guarded(false)

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        let result = try await base.transact(transaction)
        let deletes = transaction.success.contains { if case .delete = $0 { true } else { false } }
        guard deletes, result.succeeded, isArmed.use({ exchange(&$0, with: false) }) else { return result }
        throw CoveyError(.unavailable, "the stream was closed", resource: ResourceReference("daemon", "a"))
    }
}

@Suite(.timeLimit(.minutes(10))) struct RetriedDeleteTests {
    /// Deletes the volume `data`. The first attempt removes it, if it exists, and then fails with `loss`.
    private func delete(on test: TestServer, loss: any Error, mayRead: Bool = true) async throws -> Volume {
        let attempts = Guarded(0)
        return try await test.call { client in
            try await client.deleting("data", id: \Volume.metadata.id) { reference in
                attempts.use { $0 += 1 }
                if attempts.use({ $0 > 1 }) { return try await client.volumes.delete(reference).subject }
                if let deleted = try? await client.volumes.delete(reference) {
                    try await test.repositories.volumes.remove(deleted.subject.metadata.id)
                }
                throw loss
            } readFirst: {
                guard mayRead else { throw CoveyError(.denied, "no permission to read") }
                return try await client.volumes.get("data")
            }
        }
    }

    private let disconnect = RPCError(code: .unavailable, message: "the stream was closed")

    @Test("a delete whose response is lost succeeds, although its retry finds nothing")
    func lostResponse() async throws {
        try await TestServer.with { test in
            let volume = try await test.addVolume()
            #expect(try await delete(on: test, loss: disconnect).metadata.id == volume.metadata.id)
            #expect(try await test.repositories.volumes.list().items.isEmpty)
        }
    }

    @Test("so does the removal of a grant, a token, a role and a tenant, and a second one finds nothing")
    func accessRecords() async throws {
        let store = ResponseLosingStore()
        let deletes: [@Sendable (CoveyClient) async throws -> Void] = [
            { _ = try await $0.access.set(role: "few", of: "user:a", isGranted: false) },
            { _ = try await $0.access.set(role: "few", of: "user:a", allTenants: true, isGranted: false) },
            { _ = try await $0.access.deleteToken("ci") }, { _ = try await $0.access.deleteRole("few") },
            { try await $0.tenants.delete("team") },
        ]
        try await TestCluster.with(store: store) { cluster in
            try await cluster.local { client in
                _ = try await client.access.createToken("ci", role: "viewer")
                _ = try await client.access.createRole("few", permissions: ["vm:read"])
                for allTenants in [false, true] {
                    _ = try await client.access.set(role: "few", of: "user:a", allTenants: allTenants, isGranted: true)
                }
                _ = try await client.tenants.create("team")
                for delete in deletes {
                    store.isArmed.use { $0 = true }
                    try await delete(client)
                    #expect(store.isArmed.use { $0 } == false)
                    #expect(await failure { try await delete(client) }?.code == .notFound)
                }
            }
        }
    }

    @Test("not found stays an error for a name that never existed, and for a first attempt")
    func notFound() async throws {
        try await TestServer.with { test in
            #expect(await failure { try await delete(on: test, loss: disconnect) }?.code == .notFound)
            try await test.addVolume()
            let missing = CoveyError(.notFound, "something else is missing")
            #expect(await failure { try await delete(on: test, loss: missing) }?.code == .notFound)
        }
    }

    @Test("a retry deletes the same VM after a rename, and not one that took its name", arguments: [false, true])
    func renamed(nameIsTaken: Bool) async throws {
        try await TestServer.with { test in
            let machine = try await test.addMachine("web")
            let other = try await test.addMachine("other")
            let attempts = Guarded(0)
            _ = try await test.call { client in
                try await client.deleting("web", id: \VirtualMachine.metadata.id) { reference in
                    attempts.use { $0 += 1 }
                    if attempts.use({ $0 > 1 }) {
                        return try await client.machines.delete(reference, force: true).subject
                    }
                    _ = try await client.machines.rename("web", to: "old")
                    if nameIsTaken { _ = try await client.machines.rename("\(other.metadata.id)", to: "web") }
                    throw disconnect
                } readFirst: {
                    try await client.machines.get("web")
                }
            }
            let deleted = try await test.repositories.machines.list().items.filter(\.spec.deleting)
            #expect(deleted.map(\.metadata.id) == [machine.metadata.id])
        }
    }

    @Test("a delete needs no permission to read; without it, a retry cannot tell a lost response from a wrong name")
    func withoutRead() async throws {
        try await TestServer.with { test in
            try await test.addVolume()
            let error = await failure { try await delete(on: test, loss: disconnect, mayRead: false) }
            #expect(error?.code == .outcomeUnknown)
            #expect(try await test.repositories.volumes.list().items.isEmpty)
        }
    }
}
