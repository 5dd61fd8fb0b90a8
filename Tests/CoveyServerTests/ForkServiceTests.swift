import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyServer
import Testing

extension TestServer {
    /// A node whose driver can fork machines, or not.
    fileprivate func addNode(forks: Bool = true) async throws {
        try await repositories.nodes.register(
            Node(
                metadata: Metadata(
                    id: node, name: "node", tenant: "default", createdAt: Timestamp(milliseconds: 0)),
                status: NodeStatus(
                    instance: InstanceID(random: 1), architecture: .amd64, kernelRelease: "6", cpus: 1,
                    memory: .gibibytes(1), version: "1",
                    drivers: [DriverFacts(driver: .qemu, available: true, accelerators: [.tcg], forks: forks)])))
    }

    /// A machine that QEMU runs.
    @discardableResult
    fileprivate func addRunning(
        _ name: String, _ change: (inout MachineSpec) -> Void = { _ in }
    ) async throws -> VirtualMachine {
        var spec = MachineSpec(image: "busybox")
        change(&spec)
        let machine = try await repositories.machines.create(
            .standard, name: name, spec: spec, node: node, requestID: "vm-\(name.prefix(64))"
        ).machine
        return try await repositories.machines.updateStatus(machine.metadata.id) { status in
            status.phase = .running
            status.driver = .qemu
        }
    }

    fileprivate static func withNode(
        _ body: @escaping @Sendable (TestServer) async throws -> Void
    ) async throws {
        try await TestServer.with { test in
            try await test.addNode()
            try await body(test)
        }
    }
}

@Suite("Forking machines by the API", .timeLimit(.minutes(10))) struct ForkServiceTests {
    @Test("copies are asked for once, with names that are free; a repeat is told the same, whatever has come of it")
    func asks() async throws {
        try await TestServer.withNode { test in
            let web = try await test.addRunning("web") { $0.ports = PublishedPort.list("8080:80") ?? [] }
            try await test.addRunning("web-2")
            try await test.addRunning("web-10x")
            let machines = test.repositories.machines
            try await test.call { client in
                let asked = try await client.machines.fork("web", count: 3, requestID: "r")
                let request = try #require(asked.mutation.subject.spec.fork)
                #expect(request.names == ["web-1", "web-3", "web-4"])
                #expect(asked.mutation.operation?.spec.kind == .forkMachine)
                #expect(asked.mutation.operation?.spec.target == ResourceReference("vm", "web"))
                #expect(asked.left == ["published port 8080:80 of vm web"])
                #expect(try await client.machines.madeFork(asked) == nil)

                let busy = await failure { try await client.machines.fork("web") }
                #expect(busy?.code == .conflict && busy?.message == "vm web is already being forked")
                let other = await failure { try await client.machines.fork("web", count: 4, requestID: "r") }
                #expect(other?.code == .conflict && other?.message.contains("request id r") == true)

                // All that a repeat would be refused for, were it none.
                let copy = try await test.addRunning("web-1")
                try await machines.updateStatus(web.metadata.id) { status in
                    status.phase = .stopped
                    status.forked = ForkOutcome(
                        template: request.template, copies: [copy.metadata.id, web.metadata.id],
                        stoodStillMilliseconds: 5)
                }
                let generation = try await machines.get(web.metadata.id).metadata.generation
                let again = try await client.machines.fork("web", count: 3, requestID: "r")
                #expect(again.mutation.operation?.metadata.id == asked.mutation.operation?.metadata.id)
                #expect(again.mutation.subject.spec.fork == request)
                #expect(try await machines.get(web.metadata.id).metadata.generation == generation)

                let made = try #require(try await client.machines.madeFork(asked))
                #expect(made.copies.map(\.metadata.name) == ["web-1", "web"])
                #expect(made.outcome.stoodStillMilliseconds == 5)
                try await machines.remove(copy.metadata.id)
                #expect(try await client.machines.madeFork(asked)?.copies.map(\.metadata.name) == ["web"])
            }
        }
    }

    @Test("a copy is called as is wanted, and several are numbered; a name that is taken is refused, and which")
    func names() async throws {
        try await TestServer.withNode { test in
            let long = String(repeating: "w", count: 127)
            for name in ["a", "b", "c", long] { try await test.addRunning(name) }
            try await test.addRunning("shop-2")
            try await test.call { client in
                func names(_ vm: String, _ count: Int?, _ name: String?) async throws -> [String]? {
                    try await client.machines.fork(vm, count: count, as: name).mutation.subject.spec.fork?.names
                }
                for (count, name) in [(2, "shop"), (1, "shop-2"), (nil, "a")] as [(Int?, String)] {
                    let taken = await failure { try await client.machines.fork("a", count: count, as: name) }
                    let which = name == "a" ? "a" : "shop-2"
                    #expect(taken?.code == .conflict && taken?.message == "vm \(which) already exists")
                    #expect(taken?.remedy?.contains("covey vm rm \(which)") == true)
                }
                for (vm, count, name) in [
                    ("a", 1, "no!"), ("a", 2, String(repeating: "x", count: 127)), (long, nil, nil),
                    ("a", 1, String(repeating: "x", count: 129)), ("a", 0, nil), ("a", -1, nil), ("a", 1001, nil),
                ] as [(String, Int?, String?)] {
                    let wrong = await failure { try await client.machines.fork(vm, count: count, as: name) }
                    #expect(wrong?.code == .invalid && wrong?.remedy != nil, "\(vm) \(count ?? 0) \(name ?? "-")")
                }
                let untouched = try await client.machines.get("a")
                #expect(untouched.spec.fork == nil)
                #expect(try await names("a", nil, nil) == ["a-1"])
                #expect(try await names("b", 1, "shop") == ["shop"])
                #expect(try await names("c", 2, "inn") == ["inn-1", "inn-2"])
                #expect(try await names(long, 1, "all") == ["all"])
            }
        }
    }

    @Test("the most copies that one request may ask for have names")
    func most() async throws {
        try await TestServer.withNode { test in
            try await test.addRunning("web")
            let asked = try await test.call { try await $0.machines.fork("web", count: ForkRequest.mostCopies) }
            let names = asked.mutation.subject.spec.fork?.names
            #expect(names?.count == 1000 && names?.first == "web-1" && names?.last == "web-1000")
        }
    }

    @Test("what cannot be forked is refused with the reason and the way out, and nothing is asked for")
    func refused() async throws {
        try await TestServer.withNode { test in
            let machines = test.repositories.machines
            let volume = try await test.repositories.volumes.create(
                .standard, name: "data", spec: VolumeSpec(size: .gibibytes(1), format: .ext4), node: test.node,
                requestID: "volume"
            ).volume
            try await test.repositories.volumes.updateStatus(volume.metadata.id) { $0.state = .ready }
            let cases: [(String, ErrorCode, String, String?, @Sendable (inout MachineSpec) -> Void)] = [
                ("stopped", .conflict, "vm stopped is stopped", "covey vm start stopped", { _ in }),
                ("paused", .conflict, "vm paused is paused", "covey vm resume paused", { _ in }),
                ("stopping", .conflict, "vm stopping is stopping", "covey vm wait stopping --for running", { _ in }),
                ("deleting", .conflict, "vm deleting is being deleted", nil, { $0.markDeleted(because: .requested) }),
                ("other", .unsupported, "the firecracker driver", "--driver qemu", { _ in }),
                (
                    "share", .unsupported, "vm share has the shared directory /srv", "without --share",
                    { $0.shares = [SharedFolder(hostPath: "/srv", path: "/srv")] }
                ),
                (
                    "volume", .unsupported, "vm volume writes to volume data", "covey volume detach data volume",
                    { $0.volumes = [VolumeMount(volume: "data", volumeID: volume.metadata.id, path: "/data")] }
                ),
                (
                    "scratch", .unsupported, "vm scratch has a scratch disk", "without --scratch",
                    { $0.scratch = ScratchDisk(size: .gibibytes(1), path: "/work") }
                ),
            ]
            for (name, code, message, remedy, change) in cases {
                let machine = try await test.addRunning(name, change)
                try await machines.updateStatus(machine.metadata.id) { status in
                    if let phase = MachinePhase(rawValue: name) { status.phase = phase }
                    if name == "deleting" { status.phase = .running }
                    if name == "other" { status.driver = .firecracker }
                }
                let error = await failure { try await test.call { try await $0.machines.fork(name) } }
                #expect(error?.code == code, "\(name): \(String(describing: error))")
                #expect(error?.message.hasPrefix(message) == true, "\(error?.message ?? "")")
                #expect(remedy.map { error?.remedy?.contains($0) == true } ?? true, "\(error?.remedy ?? "")")
                #expect(try await machines.get(machine.metadata.id).spec.fork == nil)
            }
        }
    }

    @Test("a node whose driver cannot, or that says nothing, forks no machine; other tenants see none")
    func drivers() async throws {
        try await TestServer.with { test in
            try await test.addRunning("web")
            func fork() async -> CoveyError? {
                await failure { try await test.call { try await $0.machines.fork("web") } }
            }
            #expect(await fork()?.code == .unsupported)
            try await test.addNode(forks: false)
            #expect(await fork()?.code == .unsupported)
            try await test.addNode()
            #expect((await failure { try await test.call { try await $0.machines.fork("nobody") } })?.code == .notFound)
            let elsewhere = await failure {
                try await CoveyClient.connect(to: test.endpoint, tenant: "team", timeout: .seconds(10)) { client in
                    try await client.machines.fork("web")
                }
            }
            #expect(elsewhere?.code == .notFound)
            #expect(await fork() == nil)
        }
    }
}
