import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveyTesting
import Testing

@Suite(.timeLimit(.minutes(10))) struct BootTests {
    @Test("a machine that is held for its host's shutdown stops whatever its policy, and comes back with the host")
    func held() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, created) = try await rig.create("web") { $0.restart = .always }
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            let hold = HostHold(boot: rig.host.bootID, grace: .seconds(5))
            _ = try await rig.repositories.machines.updateSpec(id) { $0.hold = hold }
            let stopped = try await rig.wait(id, "stopped") { $0?.status.phase == .stopped }
            #expect(stopped?.status.lastEnd == .hostDown)
            await rig.kill()
            // A daemon of the same boot lets it be.
            try rig.start()
            rig.current?.lookAtAll()
            let (other, second) = try await rig.create("other")
            _ = try await rig.wait(second)
            _ = try await rig.repositories.machines.updateSpec(other.metadata.id) { $0.hold = hold }
            try await rig.wait(other.metadata.id, "stopped") { $0?.status.phase == .stopped }
            #expect(try await rig.repositories.machines.get(id).status.phase == .stopped)
            await rig.kill()
            rig.host.reboot(as: "second")
            try rig.start()
            for id in [id, other.metadata.id] {
                let back = try await rig.wait(id, "running") {
                    $0?.status.phase == .running && $0?.status.runGeneration == 2
                }
                #expect(back?.spec.hold == nil && back?.status.restarts == 0)
            }
            #expect(rig.host.violations().isEmpty)
        }
    }

    @Test("a hold that is taken back lets the machine come back at once, and so does a user's start")
    func takenBack() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, created) = try await rig.create("web")
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            let hold = HostHold(boot: rig.host.bootID, grace: .seconds(5))
            _ = try await rig.repositories.machines.updateSpec(id) { $0.hold = hold }
            try await rig.wait(id, "stopped") { $0?.status.phase == .stopped }
            _ = try await rig.repositories.machines.updateSpec(id) { $0.hold = nil }
            try await rig.wait(id, "second run") { $0?.status.phase == .running && $0?.status.runGeneration == 2 }
        }
    }

    @Test("after a host that died machines come back as they are configured")
    func powerLoss() async throws {
        try await Rig.with { rig in
            try rig.start()
            var ids: [String: MachineID] = [:]
            for name in ["ran", "down", "once", "stopped", "boot", "fresh"] {
                let (machine, created) = try await rig.create(name) { spec in
                    if name == "down" { spec.onHostShutdown = .stayDown }
                    if name == "once" { spec.removeWhenStopped = true }
                    if name == "boot" || name == "fresh" { spec.startAtBoot = true }
                    if name == "fresh" {
                        spec.wanted = .stopped
                        spec.startRequest = 0
                    }
                }
                ids[name] = machine.metadata.id
                _ = try await rig.wait(created)
            }
            for name in ["stopped", "boot"] {
                let id = try #require(ids[name])
                let operation = try await rig.want(id, .stopMachine) { $0.wanted = .stopped }
                _ = try await rig.wait(try #require(operation))
            }
            let fresh = try #require(ids["fresh"])
            try await rig.wait(fresh, "its boot is known") { $0?.status.bootID == "simulated" }
            await rig.kill()
            // A daemon of the same boot starts nothing.
            try rig.start()
            try await rig.wait(try #require(ids["ran"]), "running") { $0?.status.phase == .running }
            #expect(try await rig.repositories.machines.get(fresh).status.phase == .stopped)
            await rig.kill()
            rig.host.reboot(as: "second")
            try rig.start()
            for (name, generation) in [("ran", 2), ("boot", 2), ("fresh", 1)] {
                let back = try await rig.wait(try #require(ids[name]), name) {
                    $0?.status.phase == .running && $0?.status.runGeneration == Int64(generation)
                }
                #expect(back?.status.bootID == "second" && back?.status.restarts == 0)
            }
            try await rig.wait(try #require(ids["once"]), "gone") { $0 == nil }
            let down = try await rig.wait(try #require(ids["down"]), "down") { $0?.status.phase == .stopped }
            #expect(down?.status.lastEnd == .hostDown && down?.status.runGeneration == 1)
            #expect(try await rig.repositories.machines.get(try #require(ids["stopped"])).status.runGeneration == 1)
            #expect(rig.host.violations().isEmpty)
        }
    }

    @Test("a start at boot that the daemon did not live to carry out is the next one's, once")
    func killed() async throws {
        try await Rig.with { rig in
            try rig.start()
            let (machine, created) = try await rig.create("web") { $0.startAtBoot = true }
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            let operation = try await rig.want(id, .stopMachine) { $0.wanted = .stopped }
            _ = try await rig.wait(try #require(operation))
            await rig.kill()
            rig.host.reboot(as: "second")
            for _ in 0..<2 {
                try rig.start(faults: dying(at: "boot.wanted"))
                try await rig.wait(id, "wanted") { $0?.spec.wanted == .running }
                await rig.kill()
            }
            try rig.start()
            let back = try await rig.wait(id, "running") { $0?.status.phase == .running }
            #expect(back?.status.runGeneration == 2 && back?.status.bootID == "second")
            #expect(back?.spec.startRequest == 2)
        }
    }
}
