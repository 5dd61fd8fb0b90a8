import CoveyGuestProtocol
import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveySystem
import CoveyTesting
import CoveyVMM
import Synchronization
import Testing

extension Rig {
    /// A volume that is there.
    fileprivate func volume(_ name: String) async throws -> VolumeID {
        let made = try await repositories.volumes.create(
            .standard, name: name, spec: VolumeSpec(size: .mebibytes(16)), node: node, requestID: "volume-\(name)")
        #expect(try await wait(made.operation).status.state == .succeeded)
        return made.volume.metadata.id
    }

    /// A machine that runs.
    fileprivate func machine(_ name: String, with mounts: [VolumeMount] = []) async throws -> MachineID {
        let (machine, made) = try await create(name) { $0.volumes = mounts }
        #expect(try await wait(made).status.state == .succeeded)
        return machine.metadata.id
    }

    fileprivate func attach(_ volume: VolumeID, _ name: String, to id: MachineID) async throws {
        _ = try await repositories.volumes.attach(
            volume, to: id, as: VolumeMount(volume: name, volumeID: volume, path: "/\(name)"))
    }

    fileprivate func detach(_ volume: VolumeID, from id: MachineID) async throws {
        _ = try await repositories.volumes.detach(
            volume, from: id, requestID: "detach-\(UInt64.random(in: .min ... .max))")
    }

    /// Waits until a run has a volume, and says where its guest sees it.
    fileprivate func plugged(_ volume: VolumeID, _ id: MachineID) async throws -> String? {
        let machine = try await wait(id, "plugged") { $0?.status.volumes.contains(volume) == true }
        return host.guestMount("vm-\(id)-\(machine?.status.runGeneration ?? 0)", serial(volume))?.path
    }

    /// Waits until nobody has a volume, and says what its machine says of it.
    @discardableResult
    fileprivate func gone(_ volume: VolumeID, _ id: MachineID) async throws -> VirtualMachine? {
        let machine = try await wait(id, "unplugged") { machine in
            machine?.spec.volumes.contains { $0.volumeID == volume } == false
        }
        #expect(machine?.status.mayUse(volume) == false)
        #expect(try await repositories.volumes.get(volume).spec.attachments.isEmpty)
        return machine
    }

    fileprivate func serial(_ volume: VolumeID) -> String { "covey-vol-\(volume.tail(10))" }
}

extension VirtualMachine {
    fileprivate func says(_ type: ConditionType) -> String? { status.conditions.first { $0.type == type }?.message }
}

@Suite("Volumes that come and go while their machine runs", .timeLimit(.minutes(10))) struct PlugTests {
    @Test("a volume is plugged in and mounted, and unplugged, while its machine goes on; the next one may have it")
    func plug() async throws {
        try await Rig.with { rig in
            try rig.start()
            let volume = try await rig.volume("data")
            let (one, two) = (try await rig.machine("one"), try await rig.machine("two"))
            try await rig.attach(volume, "data", to: one)
            #expect(try await rig.plugged(volume, one) == "/data")
            let has = try await rig.wait(one, "settled") { $0?.status.observedGeneration == $0?.metadata.generation }
            #expect(has?.status.shape?.slots == [volume.description, "", ""] && has?.says("RestartNeeded") == nil)
            try await rig.detach(volume, from: one)
            let lost = try await rig.gone(volume, one)
            #expect(lost?.status.shape?.slots == ["", "", ""] && lost?.status.runGeneration == 1)
            #expect(rig.host.processes["vm-\(one)-1"]?.plugged.isEmpty == true)
            #expect(rig.host.guestMount("vm-\(one)-1", rig.serial(volume)) == nil)
            try await rig.attach(volume, "data", to: two)
            #expect(try await rig.plugged(volume, two) == "/data")
            #expect(rig.host.living(one).count == 1 && rig.host.violations().isEmpty)
        }
    }

    @Test("a volume that a machine began with is unplugged as one that came later, and is not there after a restart")
    func fromTheStart() async throws {
        try await Rig.with { rig in
            try rig.start()
            let volume = try await rig.volume("data")
            let id = try await rig.machine("web", with: [VolumeMount(volume: "data", volumeID: volume, path: "/data")])
            #expect(rig.host.processes["vm-\(id)-1"]?.plan.disks.last?.slot == 0)
            #expect(rig.host.processes["vm-\(id)-1"]?.plan.slots == 3)
            try await rig.detach(volume, from: id)
            try await rig.gone(volume, id)
            #expect(rig.host.processes["vm-\(id)-1"]?.plan.disks.contains { $0.slot == 0 } == false)
            try await rig.want(id, .restartMachine) { $0.restartRequest += 1 }
            try await rig.wait(id, "restarted") { $0?.status.runGeneration == 2 && $0?.status.phase == .running }
            #expect(rig.host.processes["vm-\(id)-2"]?.plan.disks.count == 2)
        }
    }

    @Test("a volume that a VM began with and has lost does not return with its saved memory")
    func unpluggedBeforeSuspend() async throws {
        try await Rig.with { rig in
            try rig.start()
            let volume = try await rig.volume("data")
            let id = try await rig.machine("web", with: [VolumeMount(volume: "data", volumeID: volume, path: "/data")])
            try await rig.detach(volume, from: id)
            try await rig.gone(volume, id)
            try await rig.want(id, .suspendMachine) { ($0.wanted, $0.suspends) = (.stopped, true) }
            try await rig.wait(id, "suspended") { $0?.status.isKept == true && $0?.status.phase == .stopped }
            try await rig.want(id, .startMachine) { spec in
                (spec.wanted, spec.suspends) = (.running, false)
                spec.startRequest += 1
            }
            try await rig.wait(id, "resumed") { $0?.status.runGeneration == 2 && $0?.status.phase == .running }
            let plan = try #require(rig.host.processes["vm-\(id)-2"]?.plan)
            #expect(plan.state != nil && !plan.disks.contains { $0.serial == rig.serial(volume) })
        }
    }

    @Test("a volume in use stays, mounted and its machine's alone, with the reason; once it is not, it goes")
    func busy() async throws {
        try await Rig.with { rig in
            try rig.start()
            let volume = try await rig.volume("data")
            let (one, two) = (try await rig.machine("one"), try await rig.machine("two"))
            try await rig.attach(volume, "data", to: one)
            _ = try await rig.plugged(volume, one)
            rig.host.use("vm-\(one)-1", rig.serial(volume))
            try await rig.detach(volume, from: one)
            let kept = try await rig.wait(one, "kept") { machine in
                machine?.says("VolumeKept") != nil && machine?.spec.volumes.contains { $0.leaving } == false
            }
            #expect(kept?.says("VolumeKept")?.contains("/data is in use in the machine by sh (77)") == true)
            #expect(rig.host.guestMount("vm-\(one)-1", rig.serial(volume)) != nil)
            await #expect(throws: CoveyError.self) { try await rig.attach(volume, "data", to: two) }
            rig.host.use("vm-\(one)-1", rig.serial(volume), false)
            try await rig.detach(volume, from: one)
            try await rig.gone(volume, one)
        }
    }

    @Test("what cannot be plugged in waits for the next start with its reason, and leaves nothing plugged")
    func refused() async throws {
        try await Rig.with { rig in
            try rig.start()
            let volume = try await rig.volume("data")
            let id = try await rig.machine("web")
            rig.host.fail("mount", with: CoveyError(.failure, "the file system is broken"))
            try await rig.attach(volume, "data", to: id)
            let said = try await rig.wait(id, "said") { $0?.says("RestartNeeded")?.contains("broken") == true }
            #expect(said?.awaitingRestart == ["volumes.data"] && said?.status.mayUse(volume) == false)
            #expect(rig.host.processes["vm-\(id)-1"]?.plugged.isEmpty == true)
            rig.host.fail("mount", with: nil)
            try await rig.want(id, .restartMachine) { $0.restartRequest += 1 }
            let now = try await rig.wait(id, "restarted") {
                $0?.status.runGeneration == 2 && $0?.status.phase == .running
            }
            #expect(now?.says("RestartNeeded") == nil && now?.status.volumes == [volume])
        }
    }

    @Test("beyond the last place a volume waits for the next start, and comes at once when one is free")
    func full() async throws {
        try await Rig.with { rig in
            try rig.start()
            let names = ["a", "b", "c", "d"]
            var volumes: [VolumeID] = []
            for name in names { volumes.append(try await rig.volume(name)) }
            let id = try await rig.machine("web")
            for (name, volume) in zip(names, volumes) { try await rig.attach(volume, name, to: id) }
            let said = try await rig.wait(id, "said") { machine in
                machine?.status.volumes.count == 3 && machine?.says("RestartNeeded") != nil
            }
            #expect(said?.awaitingRestart == ["volumes.d"])
            #expect(said?.says("RestartNeeded")?.contains("all 3 hot-plug slots are in use") == true)
            let (freed, last) = (volumes[1], volumes[3])
            try await rig.detach(freed, from: id)
            try await rig.wait(id, "all there") { machine in
                machine?.status.volumes.contains(last) == true && machine?.says("RestartNeeded") == nil
            }
        }
    }

    @Test("a machine that an older program started is not plugged into, and says so")
    func older() async throws {
        try await Rig.with { rig in
            try rig.start()
            let volume = try await rig.volume("data")
            let id = try await rig.machine("web")
            try await rig.repositories.machines.updateStatus(id) { $0.shape?.slots = nil }
            try await rig.attach(volume, "data", to: id)
            let said = try await rig.wait(id, "said") { $0?.says("RestartNeeded") != nil }
            #expect(said?.says("RestartNeeded")?.contains("without hot-plug slots") == true)
            #expect(rig.host.processes["vm-\(id)-1"]?.plugged.isEmpty == true)
            try await rig.detach(volume, from: id)
            try await rig.gone(volume, id)
        }
    }

    @Test("a volume that is leaving when its machine stops is gone from it, and nobody else's before")
    func stops() async throws {
        try await Rig.with { rig in
            try rig.start()
            let volume = try await rig.volume("data")
            let id = try await rig.machine("web", with: [VolumeMount(volume: "data", volumeID: volume, path: "/data")])
            await rig.kill()
            try await rig.detach(volume, from: id)
            #expect(try await rig.repositories.volumes.get(volume).spec.attachments.map(\.machine) == [id])
            rig.host.terminate("vm-\(id)-1")
            try rig.start()
            try await rig.gone(volume, id)
        }
    }

    @Test(
        "an agent that dies at any step of plugging or unplugging is followed by one that finishes it",
        arguments: [
            "plug.intent", "plug.plugged", "plug.mounted", "plug.recorded", "unplug.released", "unplug.unplugged",
            "unplug.recorded",
        ])
    func dies(_ point: String) async throws {
        try await Rig.with { rig in
            let armed = Mutex(true)
            let (died, said) = AsyncStream<Void>.makeStream()
            try rig.start(
                faults: FaultPoints { name in
                    guard name == point, armed.withLock({ $0 }) else { return }
                    armed.withLock { $0 = false }
                    said.finish()
                    throw FaultInjected(point: point)
                })
            let volume = try await rig.volume("data")
            let (one, two) = (try await rig.machine("one"), try await rig.machine("two"))
            try await rig.attach(volume, "data", to: one)
            let isUnplug = point.hasPrefix("unplug")
            if isUnplug {
                _ = try await rig.plugged(volume, one)
                try await rig.detach(volume, from: one)
            }
            try await died.end()
            await rig.kill()
            // Whoever comes between the two daemons does not get it while the machine may use it.
            if point != "unplug.recorded" {
                await #expect(throws: CoveyError.self) { try await rig.attach(volume, "data", to: two) }
            }
            try rig.start()
            if isUnplug {
                try await rig.gone(volume, one)
                #expect(rig.host.processes["vm-\(one)-1"]?.plugged.isEmpty == true)
                try await rig.attach(volume, "data", to: two)
                #expect(try await rig.plugged(volume, two) == "/data")
            } else {
                #expect(try await rig.plugged(volume, one) == "/data")
                #expect(rig.host.processes["vm-\(one)-1"]?.plugged.count == 1)
            }
        }
    }
}
