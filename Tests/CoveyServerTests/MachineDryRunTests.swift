import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyNetwork
import CoveyRepositories
import CoveyServer
import Synchronization
import Testing

@Suite("Machines that are checked and not made", .timeLimit(.minutes(10))) struct MachineDryRunTests {
    @Test("a dry run answers with the machine as it would be made, and makes nothing")
    func plans() async throws {
        try await TestServer.with { test in
            let (kernel, image) = (try await test.addKernel(), try await test.addImage())
            test.gateway.state.withLock { $0.networks = NetworkHostFacts(available: true) }
            var request = MachineRequest(image: "debian")
            request.name = "web"
            request.labels = ["a": "b"]
            request.cpus = 2
            request.ttl = .seconds(60)
            let wish = request
            try await test.call { client in
                let operations = try await client.operations.list()
                let planned = try await client.machines.create(wish, dryRun: true)
                #expect(planned.operation == nil)
                let (metadata, spec) = (planned.subject.metadata, planned.subject.spec)
                #expect(metadata.name == "web" && metadata.labels == ["a": "b"])
                #expect(spec.imageID == image.metadata.id && spec.kernelID == kernel.metadata.id && spec.cpus == 2)
                #expect(spec.expiresAt == metadata.createdAt.advanced(by: .seconds(60)))
                #expect(spec.networks == [NetworkAttachment(network: "default")])
                #expect(try await client.machines.list().isEmpty)
                #expect(try await client.networks.list().isEmpty)
                #expect(try await client.operations.list() == operations)
                let made = try await client.machines.create(wish).subject
                #expect(made.spec.imageID == spec.imageID && made.spec.networks.count == 1)
            }
        }
    }

    @Test("an image that is made or fetched first is none that a dry run misses, one that has to be built is")
    func images() async throws {
        try await TestServer.with { test in
            try await test.addKernel()
            try await test.call { client in
                for name in ["busybox", "alpine:3.20"] {
                    let planned = try await client.machines.create(MachineRequest(image: name), dryRun: true).subject
                    #expect(planned.spec.image == name && planned.spec.imageID == nil && planned.spec.kernelID != nil)
                }
                #expect(try await client.images.list().isEmpty)
                let missing = await failure {
                    try await client.machines.create(MachineRequest(image: "debian"), dryRun: true)
                }
                #expect(missing?.code == .notFound && missing?.remedy == "build it: covey image build debian")
                let nobodys = await failure {
                    try await client.machines.create(MachineRequest(image: "MyApp"), dryRun: true)
                }
                #expect(nobodys?.code == .notFound, "no registry can have it")
            }
        }
    }

    @Test("a replacement with another image gets that image's kernel")
    func kernelOfImage() async throws {
        try await TestServer.with { test in
            try await test.addKernel()
            try await test.addImage()
            let own: Kernel = try await test.addKernel("own", isDefault: false)
            var spec: ImageSpec = ImageSpec(source: .debian(suite: "sid"))
            spec.kernel = "own"
            let image = try await test.repositories.images.create(
                .standard, name: "other", spec: spec, node: test.node, requestID: "other"
            ).image
            _ = try await test.repositories.images.updateStatus(image.metadata.id) { $0.state = .ready }
            try await test.call { client in
                var request: MachineRequest = MachineRequest(image: "debian")
                request.name = "web"
                request.noStart = true
                _ = try await client.machines.create(request)
                var patch: MachinePatch = MachinePatch()
                patch.values["image"] = .text("other")
                let planned = try await client.machines.replace(
                    "web", patch, revision: nil, discards: true, dryRun: true)
                #expect(planned.subject.spec.kernelID == own.metadata.id && planned.subject.spec.kernel == nil)
            }
        }
    }

    @Test("the kernel that a catalog's image brings is none that a dry run misses, any other is")
    func catalogs() async throws {
        try await TestServer.with { test in
            let entry = CatalogEntry(
                catalog: "acme", name: "base", kind: .image, url: "x", size: ByteCount(1),
                sha256: String(repeating: "a", count: 64), kernel: "6.1")
            test.gateway.state.withLock { $0.entries = [entry] }
            try await test.call { client in
                let cases: [(String, ErrorCode?)] = [("6.1", nil), ("6.2", .notFound)]
                for (kernel, expected) in cases {
                    var request = MachineRequest(image: "acme/base")
                    request.kernel = kernel
                    let wish = request
                    let refused = await failure { try await client.machines.create(wish, dryRun: true) }
                    #expect(refused?.code == expected, "\(kernel)")
                }
                let kernels = try await client.kernels.list()
                #expect(kernels.isEmpty)
            }
        }
    }

    @Test("what a machine would be refused for, a dry run is refused for")
    func refusals() async throws {
        try await TestServer.with { test in
            test.gateway.state.withLock { $0.networks = NetworkHostFacts(available: true) }
            try await test.call { client in
                func code(_ change: (inout MachineRequest) -> Void) async -> ErrorCode? {
                    var request = MachineRequest(image: "busybox")
                    change(&request)
                    let wish = request
                    return await failure { try await client.machines.create(wish, dryRun: true) }?.code
                }
                #expect(await code { _ in } == .notFound, "there is no kernel")
                try await test.addKernel()
                var first = MachineRequest(image: "busybox")
                first.name = "web"
                first.ports = PublishedPort.list("8080:80") ?? []
                _ = try await client.machines.create(first)
                #expect(await code { $0.name = "web" } == .conflict)
                #expect(await code { $0.ports = PublishedPort.list("8080:90") ?? [] } == .conflict)
                #expect(await code { $0.kernel = "6.1" } == .notFound)
                #expect(await code { $0.networks = [NetworkAttachment(network: "nobody")] } == .notFound)
                #expect(await code { $0.volumes = [VolumeMount(volume: "data", path: "/data")] } == .notFound)
                #expect(await code { $0.cpus = 0 } == .invalid)
                #expect(await code { $0.name = "other" } == nil)
                #expect(try await client.machines.list().count == 1)
            }
        }
    }
}
