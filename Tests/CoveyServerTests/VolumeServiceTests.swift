import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyServer
import Testing

extension TestServer {
    /// A volume that can be used.
    @discardableResult
    func addVolume(_ name: String = "data", format: VolumeFormat = .ext4) async throws -> Volume {
        let volume = try await repositories.volumes.create(
            .standard, name: name, spec: VolumeSpec(size: .gibibytes(1), format: format), node: node,
            requestID: "volume-\(name)"
        ).volume
        return try await repositories.volumes.updateStatus(volume.metadata.id) { status in
            status.state = .ready
            status.size = .gibibytes(1)
        }
    }
}

@Suite(.timeLimit(.minutes(10))) struct VolumeServiceTests {
    @Test("a volume is asked for, found, listed, grown and deleted; the same request makes one")
    func life() async throws {
        try await TestServer.with { test in
            try await test.call { client in
                let made = try await client.volumes.create("data", size: ByteCount(100 << 20 | 1), requestID: "r1")
                #expect(made.subject.spec.size == .mebibytes(101))
                #expect(made.operation?.spec.kind == .createVolume)
                let again = try await client.volumes.create("data", size: ByteCount(100 << 20 | 1), requestID: "r1")
                #expect(again.subject.metadata.id == made.subject.metadata.id)
                #expect(
                    (await failure { try await client.volumes.create("data", size: .gibibytes(1)) })?.code == .conflict)
                let foreign = await failure {
                    try await client.volumes.create("bound", size: .mebibytes(16), labels: [Volume.binderLabel: "4321"])
                }
                #expect(foreign?.code == .denied)
                #expect(try await client.volumes.list().map(\.metadata.name) == ["data"])
                #expect(try await client.volumes.resize("data", to: .gibibytes(1)).subject.spec.size == .gibibytes(1))
                let shrink = await failure { try await client.volumes.resize("data", to: .mebibytes(64)) }
                #expect(shrink?.code == .invalid && shrink?.remedy != nil)
                #expect(try await client.volumes.delete("data").subject.spec.deleting)
                let missing = await failure { try await client.volumes.get("nobody") }
                #expect(missing?.code == .notFound)
                #expect(missing?.remedy?.contains("covey volume create nobody") == true)
            }
        }
    }

    @Test(
        "a size or a name that cannot be is invalid, with what would do",
        arguments: [("data", 0), ("data", -5), ("data", 1 << 20), ("data", .max), ("data/1", 1 << 30), ("", 1 << 30)]
            as [(String, Int64)])
    func bad(_ name: String, _ size: Int64) async throws {
        try await TestServer.with { test in
            try await test.call { client in
                let error = await failure { try await client.volumes.create(name, size: ByteCount(size)) }
                #expect(error?.code == .invalid && error?.remedy != nil)
                let volumes = try await client.volumes.list()
                #expect(volumes.isEmpty)
            }
        }
    }

    @Test("a machine is made with volumes and scratch, and both sides show it")
    func machine() async throws {
        try await TestServer.with { test in
            try await test.addKernel()
            try await test.addImage()
            let volume = try await test.addVolume()
            try await test.call { client in
                var request = MachineRequest(image: "debian")
                request.name = "web"
                request.volumes = [VolumeMount(volume: "data", path: "/var/lib/data/")]
                request.scratch = ScratchDisk(size: .gibibytes(1))
                let spec = try await client.machines.create(request).subject.spec
                #expect(
                    spec.volumes == [
                        VolumeMount(volume: "data", volumeID: volume.metadata.id, path: "/var/lib/data")
                    ])
                #expect(spec.scratch == ScratchDisk(size: .gibibytes(1), path: "/scratch"))
                let users = try await client.volumes.get("data").spec.attachments
                #expect(users.map(\.name) == ["web"] && users.map(\.path) == ["/var/lib/data"])
                request.name = "other"
                let error = await failure { try await client.machines.create(request) }
                #expect(error?.code == .conflict)
                #expect(error?.message.contains("attached to vm web") == true)
                #expect(error?.remedy?.contains("covey volume detach data web") == true)
            }
        }
    }

    @Test(
        "a path that cannot be is invalid",
        arguments: [
            "data", "", "/", "/data/../etc", "/da//ta", "/proc/x", "/dev", "/run", "/run/covey/tools", "/lib/modules",
            "/a b", "/a\nb", "/dev/shm", "/\(String(repeating: "x", count: 300))",
        ])
    func paths(_ path: String) async throws {
        try await TestServer.with { test in
            try await test.addKernel()
            try await test.addImage()
            try await test.addVolume()
            try await test.addMachine("web", phase: .stopped)
            try await test.call { client in
                let attached = await failure {
                    try await client.volumes.attach("data", to: "web", at: path, readOnly: false)
                }
                #expect(attached?.code == .invalid, "\(path)")
                var request = MachineRequest(image: "debian")
                request.volumes = [VolumeMount(volume: "data", path: path)]
                #expect((await failure { try await client.machines.create(request) })?.code == .invalid, "\(path)")
                let volume = try await client.volumes.get("data")
                #expect(volume.spec.attachments.isEmpty)
            }
        }
    }

    @Test("one path twice, one volume twice, a volume that is not there and an absurd scratch disk are refused")
    func combinations() async throws {
        try await TestServer.with { test in
            try await test.addKernel()
            try await test.addImage()
            let volume = try await test.addVolume()
            try await test.addVolume("raw", format: .raw)
            try await test.call { client in
                func code(_ mounts: [(String, String)], _ scratch: ScratchDisk? = nil) async -> ErrorCode? {
                    var request = MachineRequest(image: "debian")
                    request.volumes = mounts.map { VolumeMount(volume: $0.0, path: $0.1) }
                    request.scratch = scratch
                    return await failure { try await client.machines.create(request) }?.code
                }
                #expect(await code([("data", "/a"), ("raw", "/a/")]) == .invalid)
                #expect(await code([("data", "/a"), ("data", "/b")]) == .invalid)
                #expect(await code([("data", "/a"), (volume.metadata.id.description, "/b")]) == .invalid)
                #expect(await code([("nobody", "/a")]) == .notFound)
                #expect(await code([("data", "/scratch")], ScratchDisk(size: .gibibytes(1))) == .invalid)
                #expect(await code([], ScratchDisk(size: ByteCount(0))) == .invalid)
                #expect(await code([], ScratchDisk(size: .gibibytes(1), path: "relative")) == .invalid)
                #expect(await code((0..<20).map { ("v\($0)", "/v\($0)") }) == .invalid)
                let machines = try await client.machines.list()
                #expect(machines.isEmpty)
                #expect(await code([("raw", "/dev/raw")]) == nil)
            }
        }
    }

    @Test("a volume is attached and detached; to a machine that runs it comes at the next start")
    func attaching() async throws {
        try await TestServer.with { test in
            let volume = try await test.addVolume()
            try await test.addMachine("web")
            try await test.call { client in
                let both = try await client.volumes.attach("data", to: "web", at: "/data", readOnly: true)
                #expect(both.machine.spec.volumes.map(\.readOnly) == [true])
                #expect(both.volume.spec.attachments.count == 1)
                let deleted = await failure { try await client.volumes.delete("data") }
                #expect(deleted?.code == .conflict)
                #expect(deleted?.message.contains("vm web") == true)
                let machine = try await client.machines.get("web")
                try await test.repositories.machines.updateStatus(machine.metadata.id) { status in
                    status.volumes = [volume.metadata.id]
                }
                let busy = await failure { try await client.volumes.detach("data", from: "web") }
                #expect(busy?.code == .conflict)
                #expect(busy?.remedy?.contains("covey vm stop web") == true)
                try await test.repositories.machines.updateStatus(machine.metadata.id) { $0.phase = .stopped }
                #expect(try await client.volumes.detach("data", from: "web").machine.spec.volumes.isEmpty)
                #expect((await failure { try await client.volumes.detach("data", from: "web") })?.code == .notFound)
                #expect((await failure { try await client.volumes.detach("data", from: "no") })?.code == .notFound)
            }
        }
    }

    @Test("a copy is a volume of the same kind that remembers its source, and keeps the source from being deleted")
    func snapshot() async throws {
        try await TestServer.with { test in
            let volume = try await test.addVolume(format: .raw)
            try await test.call { client in
                let copy = try await client.volumes.snapshot("data", as: "copy")
                #expect(copy.subject.spec.source == volume.metadata.id && copy.subject.spec.format == .raw)
                #expect((await failure { try await client.volumes.delete("data") })?.code == .conflict)
                #expect((await failure { try await client.volumes.snapshot("copy", as: "third") })?.code == .conflict)
                #expect((await failure { try await client.volumes.snapshot("data", as: "no!") })?.code == .invalid)
                #expect((await failure { try await client.volumes.snapshot("data", as: "copy") })?.code == .conflict)
            }
        }
    }
}
