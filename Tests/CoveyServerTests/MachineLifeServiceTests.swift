import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyServer
import Testing

@Suite(.timeLimit(.minutes(10))) struct MachineLifeServiceTests {
    @Test("only what runs is paused, and only what is paused or runs is resumed; repeats change nothing")
    func pause() async throws {
        try await TestServer.with { test in
            let machine = try await test.addMachine("web")
            try await test.addMachine("down", phase: .stopped)
            try await test.addMachine("early", phase: .starting)
            try await test.call { client in
                for name in ["down", "early"] {
                    let refused = await failure { try await client.machines.pause(name) }
                    #expect(refused?.code == .conflict && refused?.remedy == "covey vm start \(name)")
                }
                #expect((await failure { try await client.machines.resume("down") })?.code == .conflict)
                let paused = try await client.machines.pause("web", requestID: "p")
                #expect(paused.subject.spec.wanted == .paused && paused.operation?.spec.kind == .pauseMachine)
                let again = try await client.machines.pause("web", requestID: "p")
                #expect(again.operation?.metadata.id == paused.operation?.metadata.id)
            }
            try await test.repositories.machines.updateStatus(machine.metadata.id) { $0.phase = .paused }
            try await test.call { client in
                #expect(try await client.machines.pause("web").subject.spec.wanted == .paused)
                let resumed = try await client.machines.resume("web")
                #expect(resumed.subject.spec.wanted == .running && resumed.operation?.spec.kind == .resumeMachine)
                #expect(try await client.machines.resume("web").subject.spec.wanted == .running)
                let started = try await client.machines.start("web")
                #expect(started.subject.spec.wanted == .running)
            }
        }
    }

    @Test("a time to live counts from the creation, and with vm set from now; a repeat means the first time")
    func ttl() async throws {
        try await TestServer.with { test in
            try await test.addKernel()
            try await test.call { client in
                var request = MachineRequest(image: "busybox")
                request.name = "web"
                request.ttl = .seconds(3600)
                request.idleStop = .seconds(600)
                request.startAtBoot = true
                request.onHostShutdown = .stayDown
                request.health = HealthCheck(HealthCheck.probe(.tcp(port: 80)), action: .restart)
                let made = try await client.machines.create(request, requestID: "r")
                let spec = made.subject.spec
                #expect(spec.expiresAt == made.subject.metadata.createdAt.advanced(by: .seconds(3600)))
                #expect(spec.idleStopMilliseconds == 600_000 && spec.startAtBoot && spec.onHostShutdown == .stayDown)
                #expect(spec.health == request.health)
                let again = try await client.machines.create(request, requestID: "r")
                #expect(again.subject.metadata.id == made.subject.metadata.id)
                request.ttl = .seconds(60)
                let other = request
                #expect((await failure { try await client.machines.create(other, requestID: "r") })?.code == .conflict)

                var change = MachineChange()
                change.life.expiry = .after(.seconds(60))
                change.life.health = .removal
                let changed = try await client.machines.update("web", change)
                #expect(changed.spec.expiresAt == Timestamp(milliseconds: 1_700_000_060_000))
                #expect(changed.spec.health == nil && changed.spec.startAtBoot)
                change = MachineChange()
                change.life.expiry = .never
                change.life.idleStop = .never
                change.life.startAtBoot = false
                let plain = try await client.machines.update("web", change).spec
                #expect(plain.expiresAt == nil && plain.idleStopMilliseconds == nil && !plain.startAtBoot)
            }
        }
    }

    @Test(
        "what no machine's life can be is refused with the field",
        arguments: [
            { @Sendable (r: inout MachineRequest) in r.ttl = .milliseconds(10) },
            { @Sendable (r: inout MachineRequest) in r.idleStop = .zero },
            { @Sendable (r: inout MachineRequest) in r.health = HealthCheck(Probe(.tcp(port: 0))) },
            { @Sendable (r: inout MachineRequest) in r.health = HealthCheck(Probe(.tcp(port: 1), failures: 0)) },
            { @Sendable (r: inout MachineRequest) in
                r.startAtBoot = true
                r.removeWhenStopped = true
            },
        ])
    func refuses(_ spoil: @Sendable (inout MachineRequest) -> Void) async throws {
        var request = MachineRequest(image: "busybox")
        spoil(&request)
        let wish = request
        try await TestServer.with { test in
            try await test.addKernel()
            let error = await failure { try await test.call { try await $0.machines.create(wish) } }
            #expect(error?.code == .invalid)
        }
    }

    @Test("a change of a check of health that is not there is refused with what to say")
    func healthChange() async throws {
        try await TestServer.with { test in
            try await test.addMachine("web")
            var change = MachineChange()
            change.life.health = HealthChange()
            change.life.health?.failures = 2
            let wish = change
            let error = await failure { try await test.call { try await $0.machines.update("web", wish) } }
            #expect(error?.code == .invalid && error?.remedy?.contains("--health") == true)
        }
    }

    @Test("at the host's shutdown every machine is held or stays down, and each end is told")
    func shutdown() async throws {
        try await TestServer.with { test in
            let node = Node(
                metadata: Metadata(
                    id: test.node, name: "node", tenant: "default", createdAt: Timestamp(milliseconds: 0)),
                status: NodeStatus(
                    instance: InstanceID(random: 1), architecture: .amd64, kernelRelease: "6", cpus: 1,
                    memory: .gibibytes(1), version: "1"))
            try await test.repositories.nodes.register(node)
            let unknown = await failure {
                try await test.call { try await $0.system.shutDownHost(within: nil, cancel: false) }
            }
            #expect(unknown?.code == .unavailable)
            try await test.repositories.nodes.updateStatus(test.node) { $0.bootID = "boot" }

            let web = try await test.addMachine("web").metadata.id
            let paused = try await test.addMachine("paused", phase: .paused).metadata.id
            let down = try await test.addMachine("down").metadata.id
            let stopped = try await test.addMachine("stopped", phase: .stopped).metadata.id
            // It waits for its restart.
            let crashed = try await test.addMachine("crashed", phase: .stopped).metadata.id
            let deleted = try await test.addMachine("deleted").metadata.id
            let machines = test.repositories.machines
            _ = try await machines.updateSpec(deleted) { $0.markDeleted(because: .requested) }
            _ = try await machines.updateSpec(stopped) { $0.wanted = .stopped }
            _ = try await machines.updateSpec(paused) { $0.wanted = .paused }
            _ = try await machines.updateSpec(down) { $0.onHostShutdown = .stayDown }
            async let answer = test.call { try await $0.system.shutDownHost(within: .seconds(30), cancel: false) }
            for try await _ in machines.watch() {
                var held: [VirtualMachine] = []
                for id in [web, paused, down, crashed] { held.append(try await machines.get(id)) }
                guard held.allSatisfy({ $0.spec.hold != nil }) else { continue }
                #expect(held.allSatisfy { $0.spec.hold == HostHold(boot: "boot", grace: .seconds(25)) })
                #expect(held.map(\.spec.wanted) == [.running, .running, .stopped, .running])
                break
            }
            for id in [web, paused, down, deleted] { try await machines.updateStatus(id) { $0.phase = .stopped } }
            let ends = try await answer
            #expect(Set(ends.map(\.name)) == ["web", "paused", "down", "crashed", "deleted"])
            #expect(ends.allSatisfy { $0.isDone && $0.phase == .stopped })
            #expect(try await machines.get(stopped).spec.hold == nil)

            let back = try await test.call { try await $0.system.shutDownHost(within: nil, cancel: true) }
            #expect(Set(back.map(\.name)) == ["web", "paused", "down", "crashed"])
            #expect(try await machines.get(web).spec.hold == nil)
            #expect(try await machines.get(down).spec.wanted == .stopped)
        }
    }

    @Test("what has not stopped in time is told, and a start lets go of the hold")
    func late() async throws {
        try await TestServer.with { test in
            var status = NodeStatus(
                instance: InstanceID(random: 1), architecture: .amd64, kernelRelease: "6", cpus: 1,
                memory: .gibibytes(1), version: "1")
            status.bootID = "boot"
            try await test.repositories.nodes.register(
                Node(
                    metadata: Metadata(
                        id: test.node, name: "node", tenant: "default", createdAt: Timestamp(milliseconds: 0)),
                    status: status))
            try await test.addMachine("web")
            let ends = try await test.call { try await $0.system.shutDownHost(within: .seconds(1), cancel: false) }
            #expect(ends == [MachineShutdown(name: "web", isDone: false, phase: .running)])
            let started = try await test.call { try await $0.machines.start("web") }
            #expect(started.subject.spec.hold == nil)
        }
    }
}
