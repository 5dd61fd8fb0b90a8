import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyServer
import Synchronization
import Testing

@Suite(.timeLimit(.minutes(10))) struct SnapshotFileServiceTests {
    private static let ids = IdentifierSource(time: { Timestamp(milliseconds: 1_700_000_000_000) })

    /// What a file says that comes from another host, of a machine with that id.
    private func manifest(_ test: TestServer, of machine: MachineID) async throws -> SnapshotManifest {
        let image = try await test.addImage()
        let kernel = try await test.addKernel()
        var content = MachineSpec(image: "debian")
        content.imageID = Self.ids.next(Image.self)
        content.kernelID = Self.ids.next(Kernel.self)
        content.shares = [SharedFolder(tag: "covey-share-0", hostPath: "/", path: "/host", readOnly: false)]
        content.protected = true
        let snapshot = Snapshot(
            metadata: Metadata(
                id: Self.ids.next(), name: "one", tenant: "stranger", createdAt: Timestamp(milliseconds: 5)),
            spec: SnapshotSpec(machine: MachineSource(machine: machine, name: "web"), content: content),
            status: SnapshotStatus(state: .ready))
        var manifest = SnapshotManifest(snapshot: snapshot, disk: .gibibytes(1), image: image, kernel: kernel)
        manifest.kernelRelease = "6.1.0"
        return manifest
    }

    private func send(_ client: CoveyClient, as name: String? = nil) async throws -> Snapshot {
        let left = Mutex(["some", "bytes"])
        let made = try await client.snapshots.importSnapshot(as: name) {
            left.withLock { $0.isEmpty ? nil : Array($0.removeFirst().utf8) }
        }
        #expect(made.obstacle?.message == "another processor")
        return made.snapshot
    }

    @Test("it belongs to who imports it, with nothing of the host but the tenant's own")
    func owner() async throws {
        try await TestServer.with { test in
            let machine = try await test.addMachine("web").metadata.id
            let manifest = try await manifest(test, of: machine)
            test.gateway.state.withLock { $0.manifest = manifest }
            try await test.call { client in
                let missing = await failure { try await send(client) }
                #expect(missing?.code == .notFound && missing?.message.contains("6.1.0") == true)
                let kernel = try await test.repositories.kernels.get(.standard, "debian")
                try await test.repositories.kernels.updateStatus(kernel.metadata.id) { $0.release = "6.1.0" }
                let snapshot = try await send(client, as: "two")
                #expect(snapshot.metadata.name == "two" && snapshot.metadata.tenant == "default")
                #expect(snapshot.metadata.id != manifest.snapshot.metadata.id)
                #expect(snapshot.spec.machine.machine == machine, "the tenant's own can be put back to it")
                let content = snapshot.spec.content
                #expect(content.shares.isEmpty && !content.protected && content.kernelID == kernel.metadata.id)
                #expect(content.origin?.template == snapshot.metadata.id.template)
            }
            #expect(test.gateway.state.withLock { $0.discarded } == ["abc123"])
            // Its bound is not that of an image.
            let parts = test.gateway.state.withLock { $0.spooled["abc123"] }
            #expect(parts?[.snapshot] == Array("somebytes".utf8))
        }
    }

    @Test("it keeps the egress policy that it inherited from its former network")
    func inheritedEgress() async throws {
        try await TestServer.with { test in
            var file = try await self.manifest(test, of: Self.ids.next(VirtualMachine.self))
            file.snapshot.spec.content.networks = [NetworkAttachment(network: "default")]
            file.networkEgress = [.closed]
            let manifest = file
            test.gateway.state.withLock { $0.manifest = manifest }
            let kernel = try await test.repositories.kernels.get(.standard, "debian")
            try await test.repositories.kernels.updateStatus(kernel.metadata.id) { $0.release = "6.1.0" }
            try await test.call { client in
                let snapshot = try await send(client)
                #expect(snapshot.spec.content.egress == EgressPolicy.closed)
            }
        }
    }

    @Test("another tenant's machine is never put back to what a file holds")
    func stranger() async throws {
        try await TestServer.with { test in
            let spec = MachineSpec(image: "busybox")
            let other = try await test.repositories.machines.create(
                try Tenant("other"), name: "web", spec: spec, node: test.node, requestID: "other"
            ).machine.metadata.id
            let manifest = try await manifest(test, of: other)
            test.gateway.state.withLock { $0.manifest = manifest }
            let kernel = try await test.repositories.kernels.get(.standard, "debian")
            try await test.repositories.kernels.updateStatus(kernel.metadata.id) { $0.release = "6.1.0" }
            try await test.call { client in
                let imported = try await send(client)
                #expect(imported.spec.machine.machine != other)
            }
        }
    }

    @Test("it is sent as its node gives it")
    func export() async throws {
        try await TestServer.with { test in
            let machine = try await test.addMachine("web").metadata.id
            var snapshot = try await manifest(test, of: machine).snapshot
            snapshot.metadata.tenant = "default"
            snapshot.spec.content.imageID = nil
            _ = try await test.repositories.snapshots.add(snapshot)
            let file = try await test.call { client in
                let sent = Mutex<[UInt8]>([])
                try await client.snapshots.export("one") { part in sent.withLock { $0 += part } }
                return sent.withLock { $0 }
            }
            #expect(file == Array("all of one".utf8))
        }
    }

    @Test("a file of another kind is refused, and what was sent goes")
    func foreign() async throws {
        try await TestServer.with { test in
            try await test.call { client in
                #expect((await failure { try await send(client) })?.code == .invalid)
            }
            #expect(test.gateway.state.withLock { $0.discarded } == ["abc123"])
        }
    }
}
