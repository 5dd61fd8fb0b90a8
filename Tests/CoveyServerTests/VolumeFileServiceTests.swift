import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyServer
import Synchronization
import Testing

@Suite(.timeLimit(.minutes(10))) struct VolumeFileServiceTests {
    /// The fake gateway takes it for a volume of this name, with 16 MiB.
    private static let file = "sixteen-mebibyte"

    private func send(_ test: TestServer, as name: String? = nil, isImage: Bool = false) async throws -> Volume {
        try await test.call { client in
            let pieces = Mutex([FilePiece.bytes(Array(Self.file.utf8))])
            return try await client.volumes.importVolume(as: name, isImage: isImage) {
                pieces.withLock { $0.popLast() }
            }.subject
        }
    }

    private func refusal(_ test: TestServer, as name: String? = nil, isImage: Bool = false) async -> String {
        await failure { try await send(test, as: name, isImage: isImage) }?.message ?? ""
    }

    @Test("an import overwrites no volume, stays within the quota, and discards a refused upload")
    func imported() async throws {
        try await TestServer.with { test in
            var discarded: Set<String> { test.gateway.state.withLock(\.discarded) }
            let volume = try await send(test)
            #expect(volume.metadata.name == Self.file && volume.spec.size == .mebibytes(16))
            #expect(volume.spec.upload == "abc123")
            #expect(await refusal(test, as: Self.file) == "volume \(Self.file) already exists")
            #expect(await refusal(test, isImage: true) == "a disk image has no name")
            try await test.repositories.tenants.setQuota(of: .standard) { $0[.volumes] = 1 }
            #expect(await refusal(test, as: "two").contains("volumes quota"))
            #expect(discarded == [], "these are refused before the upload")
            try await test.repositories.tenants.setQuota(of: .standard) { $0 = [.disk: 20 << 20] }
            #expect(await refusal(test, as: "two").contains("disk quota"))
            #expect(discarded == ["abc123"])
        }
    }

    @Test("only a volume that is ready is exported")
    func exported() async throws {
        try await TestServer.with { test in
            try await test.addVolume()
            try await test.call { client in
                let sent = Mutex<[UInt8]>([])
                try await client.volumes.export("data") { part in sent.withLock { $0 += part } }
                #expect(sent.withLock { $0 } == Array("all of data".utf8))
                _ = try await client.volumes.create("pending", size: .mebibytes(16))
                let error = await failure { try await client.volumes.export("pending") { _ in } }
                #expect(error?.message == "volume pending is pending")
            }
        }
    }
}
