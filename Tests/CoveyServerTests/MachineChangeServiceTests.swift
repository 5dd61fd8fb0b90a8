import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyServer
import Testing

extension TestServer {
    /// A server with a machine `web` in a phase.
    fileprivate static func withMachine(
        _ phase: MachinePhase,
        _ body: @escaping @Sendable (TestServer, CoveyClient, VirtualMachine) async throws -> Void
    ) async throws {
        try await TestServer.with { test in
            try await test.addKernel()
            try await test.addImage()
            try await test.call { client in
                var request = MachineRequest(image: "debian")
                request.name = "web"
                request.networks = []
                let made = try await client.machines.create(request).subject
                try await test.repositories.machines.updateStatus(made.metadata.id) { status in
                    status.phase = phase
                    status.shape = MachineShape(made.spec)
                }
                try await body(test, client, made)
            }
        }
    }
}

private func change(_ body: (inout MachineChange) -> Void) -> MachineChange {
    var change = MachineChange()
    body(&change)
    return change
}

@Suite("Changing machines by the API", .timeLimit(.minutes(10))) struct MachineChangeServiceTests {
    @Test("a dry run says what the change says, and changes nothing")
    func dryRun() async throws {
        try await TestServer.withMachine(.running) { test, client, made in
            let wish = change { change in
                change.cpus = 2
                change.labels = ["tier": "web"]
                change.description = "the shop"
            }
            let dry = try await client.machines.change("web", wish, dryRun: true)
            #expect(dry.changes.map(\.field) == ["cpus", "description", "labels.tier"])
            #expect(dry.changes.map(\.applies) == [.nextStart, .now, .now])
            #expect(try await client.machines.get("web").metadata.revision == made.metadata.revision)
            let real = try await client.machines.change("web", wish)
            #expect(real.changes == dry.changes)
            let now = try await client.machines.get("web")
            #expect(now.spec.cpus == 2 && now.spec.description == "the shop" && now.metadata.labels == ["tier": "web"])
            #expect(try await client.machines.list(labels: ["tier": "web"]).count == 1)
        }
    }

    @Test("what cannot be is refused with its code and a remedy")
    func refused() async throws {
        try await TestServer.withMachine(.stopped) { _, client, _ in
            let bad: [(ErrorCode, MachineChange)] = [
                (.invalid, change { $0.cpus = 0 }), (.invalid, change { $0.cpus = 99 }),
                (.invalid, change { $0.memory = .mebibytes(1) }), (.exhausted, change { $0.memory = .gibibytes(900) }),
                (.invalid, change { $0.disk = .mebibytes(1) }), (.notFound, change { $0.detach = ["none"] }),
                (.notFound, change { $0.attach = [VolumeMount(volume: "none", path: "/data")] }),
                (.invalid, change { $0.attach = [VolumeMount(volume: "x", path: "data")] }),
                (.invalid, change { $0.labels = ["a b": "c"] }), (.invalid, change { $0.environment = ["": "c"] }),
                (.invalid, change { $0.description = "a\u{1B}[2J" }),
                (.invalid, change { $0.stopTimeout = .seconds(9999) }),
            ]
            for (code, wish) in bad {
                let error = await failure { try await client.machines.change("web", wish) }
                #expect(error?.code == code, "\(wish.fingerprint): \(String(describing: error))")
                #expect(error?.remedy != nil, "\(wish.fingerprint)")
            }
        }
    }

    @Test("a container in another's network namespace is refused a policy and a limit that nothing would enforce")
    func sidecar() async throws {
        try await TestServer.withMachine(.stopped) { test, client, made in
            var spec = MachineSpec(image: "busybox")
            spec.runtime = RuntimeOptions()
            spec.runtime?.kernelSharing = KernelSharing()
            spec.runtime?.kernelSharing?.network = made.metadata.id
            _ = try await test.repositories.machines.create(
                .standard, name: "sidecar", labels: [:], spec: spec, node: test.node, requestID: "sidecar")
            let limit = TrafficLimit(bytesPerSecond: 1 << 20)
            for wish in [change({ $0.egress = .policy(.closed) }), change({ $0.networkLimit = limit })] {
                let error = await failure { try await client.machines.change("sidecar", wish) }
                #expect(error?.code == .unsupported && error?.remedy?.contains("\(made.metadata.id)") == true)
            }
            #expect(try await client.machines.get("sidecar").spec.egress == nil)
        }
    }

    @Test("a client that looked before another one changed the machine is told so, with both revisions")
    func revisions() async throws {
        try await TestServer.withMachine(.stopped) { _, client, made in
            let seen = made.metadata.revision
            let first = try await client.machines.change("web", change { $0.cpus = 2 }, revision: seen)
            let late = await failure {
                try await client.machines.change("web", change { $0.cpus = 3 }, revision: seen)
            }
            #expect(late?.code == .conflict)
            #expect(late?.message.contains("\(seen)") == true)
            #expect(late?.message.contains("\(first.machine.metadata.revision)") == true)
            let dry = await failure {
                try await client.machines.change("web", change { $0.cpus = 3 }, dryRun: true, revision: seen)
            }
            #expect(dry?.code == .conflict)
            #expect(try await client.machines.get("web").spec.cpus == 2)
        }
    }

    @Test("a protected machine is not deleted, whatever way, before that is taken back")
    func protection() async throws {
        try await TestServer.withMachine(.stopped) { _, client, _ in
            _ = try await client.machines.update("web", change { $0.protected = true })
            #expect(try await client.machines.get("web").spec.protected)
            for force in [false, true] {
                let error = await failure { try await client.machines.delete("web", force: force) }
                #expect(error?.code == .conflict && error?.remedy?.contains("covey vm protect --off web") == true)
            }
            _ = try await client.machines.update("web", change { $0.protected = false })
            #expect(try await client.machines.delete("web").subject.spec.deleting)
        }
    }

    @Test("a machine is copied while it is stopped, and refused with the way there while it runs")
    func clones() async throws {
        try await TestServer.withMachine(.running) { test, client, made in
            let refused = await failure { try await client.machines.clone("web", as: "shop") }
            #expect(refused?.code == .conflict && refused?.remedy?.contains("covey vm stop web") == true)
            try await test.repositories.machines.updateStatus(made.metadata.id) { $0.phase = .stopped }
            #expect((await failure { try await client.machines.clone("web", as: "web") })?.code == .conflict)
            #expect((await failure { try await client.machines.clone("web", as: "no!") })?.code == .invalid)
            #expect((await failure { try await client.machines.clone("nobody", as: "shop") })?.code == .notFound)
            let cloned = try await client.machines.clone("web", as: "shop", requestID: "r")
            #expect(cloned.mutation.operation?.spec.kind == .cloneMachine)
            #expect(cloned.mutation.subject.spec.source?.name == "web")
            let again = try await client.machines.clone("web", as: "shop", requestID: "r")
            #expect(again.mutation.subject.metadata.id == cloned.mutation.subject.metadata.id)
        }
    }
}
