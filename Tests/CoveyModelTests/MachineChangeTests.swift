import CoveyModel
import Testing

private let ids = IdentifierSource(time: { Timestamp(milliseconds: 1) })

@Suite("Changes of a machine", .timeLimit(.minutes(10))) struct MachineChangeTests {
    private static func machine(
        _ phase: MachinePhase, _ change: (inout MachineSpec) -> Void = { _ in }
    ) -> VirtualMachine {
        var spec = MachineSpec(image: "debian", cpus: 2, memory: .mebibytes(256), environment: ["A": "1"])
        change(&spec)
        var status = MachineStatus(phase: phase)
        if phase == .running || phase == .paused { status.shape = MachineShape(spec) }
        status.volumes = spec.volumes.compactMap(\.volumeID)
        let metadata = Metadata<VirtualMachine>(
            id: ids.next(), name: "web", tenant: "default", labels: ["old": "x"], createdAt: Timestamp(milliseconds: 0))
        return VirtualMachine(metadata: metadata, spec: spec, status: status)
    }

    private static func plan(
        _ machine: VirtualMachine, live: Set<LiveChange> = [.disk, .diskLimit], image: ByteCount? = .mebibytes(100),
        _ body: (inout MachineChange) -> Void
    ) throws -> [String: FieldChange] {
        var change = MachineChange()
        body(&change)
        var wanted = machine
        try change.apply(to: &wanted, image: image, volumes: 12)
        let plan = MachineChangePlan(from: machine, to: wanted, image: image, live: live)
        return Dictionary(uniqueKeysWithValues: plan.fields.map { ($0.field, $0) })
    }

    private static func everything(_ change: inout MachineChange) {
        change.cpus = 4
        change.memory = .gibibytes(1)
        change.disk = .gibibytes(2)
        change.restart = .always
        change.labels = ["tier": "web"]
        change.removedLabels = ["old", "never"]
        change.description = "the shop"
        change.environment = ["B": "secret"]
        change.removedEnvironment = ["A"]
        change.stopTimeout = .seconds(30)
        change.egress = .policy(.closed)
        change.networkLimit = TrafficLimit(bytesPerSecond: 1 << 20)
        change.diskLimit = TrafficLimit(operationsPerSecond: 50)
        change.protected = true
    }

    @Test("a machine that is stopped takes every change at once")
    func stopped() throws {
        let fields = try Self.plan(Self.machine(.stopped), Self.everything)
        #expect(fields.count == 14)
        #expect(fields.values.allSatisfy { $0.applies == .now && ($0.reason == nil || $0.field == "disk") })
        #expect(fields["cpus"] == FieldChange(field: "cpus", from: "2", to: "4"))
        #expect(fields["disk"]?.from == "100M" && fields["disk"]?.to == "2G")
        #expect(fields["disk"]?.reason == "a disk that already has the default 10G keeps that size")
        #expect(fields["labels.old"] == FieldChange(field: "labels.old", from: "x", to: nil))
        #expect(fields["labels.never"] == nil)
        #expect(!"\(fields)".contains("secret"))
    }

    @Test("of a machine that runs, what its VMM is started with waits, and the rest is there at once")
    func running() throws {
        let fields = try Self.plan(Self.machine(.running), Self.everything)
        let waiting = fields.values.filter { $0.applies == .nextStart }
        #expect(Set(waiting.map(\.field)) == ["cpus", "memory", "environment.A", "environment.B"])
        #expect(waiting.allSatisfy { $0.reason != nil })
        #expect(fields["disk"]?.applies == .now && fields["diskLimit"]?.applies == .now)
    }

    @Test("a driver that can do nothing while a machine runs, or a paused machine, leaves disks to the next start")
    func abilities() throws {
        for (machine, live) in [
            (Self.machine(.running), Set<LiveChange>()), (Self.machine(.paused), Set(LiveChange.allCases)),
        ] {
            let fields = try Self.plan(machine, live: live, Self.everything)
            #expect(fields["disk"]?.applies == .nextStart && fields["diskLimit"]?.applies == .nextStart)
            #expect(fields["disk"]?.reason != nil)
        }
    }

    @Test("each lifecycle change is listed once")
    func lifecycle() {
        let old = Self.machine(.running)
        var new = old
        new.spec.idleStopMilliseconds = 60_000
        new.spec.startAtBoot = true
        new.spec.expiresAt = Timestamp(milliseconds: 0)
        new.spec.health = HealthCheck(Probe(.tcp(port: 80)))
        let fields = MachineChangePlan(from: old, to: new, live: []).fields
        #expect(fields.map(\.field) == ["health", "expiresAt", "idleStop", "startAtBoot"])
        #expect(fields.contains(FieldChange(field: "idleStop", from: nil, to: "1m")))
        #expect(fields.last == FieldChange(field: "startAtBoot", from: "false", to: "true"))
    }

    @Test("making a VM highly available lists no other placement option")
    func availability() throws {
        let old = Self.machine(.running)
        var new = old
        new.spec.placement = Placement()
        new.spec.placement?.onPartition = .stop
        #expect(MachineChangePlan(from: old, to: new, live: []).fields.map(\.field) == ["onPartition"])
    }

    @Test("what a run has already needs no start")
    func takenBack() throws {
        var machine = Self.machine(.running)
        machine.spec.cpus = 8
        #expect(machine.awaitingRestart == ["cpus"])
        let fields = try Self.plan(machine) { $0.cpus = 2 }
        #expect(fields["cpus"]?.applies == .now)
        machine.spec.cpus = 2
        #expect(machine.awaitingRestart.isEmpty)
    }

    @Test("a volume is there after the next start, and one that a run may use is not taken away")
    func volumes() throws {
        let (data, more) = (ids.next() as VolumeID, ids.next() as VolumeID)
        let machine = Self.machine(.running) {
            $0.volumes = [VolumeMount(volume: "data", volumeID: data, path: "/data")]
        }
        let added = try Self.plan(machine) {
            $0.attach = [VolumeMount(volume: "more", volumeID: more, path: "/more", readOnly: true)]
        }
        #expect(added["volumes.more"]?.applies == .nextStart && added["volumes.more"]?.to == "/more:ro")
        // A run of an older program has no places to plug disks into.
        let older = try Self.plan(machine, live: [.volumes]) {
            $0.attach = [VolumeMount(volume: "more", volumeID: more, path: "/more")]
        }
        #expect(older["volumes.more"]?.applies == .nextStart && older["volumes.more"]?.reason != nil)
        let removed = try Self.plan(machine) { $0.detach = ["data"] }
        #expect(removed["volumes.data"]?.applies == .refused)
        var stopped = machine
        stopped.status.phase = .stopped
        #expect(try Self.plan(stopped) { $0.detach = ["data"] }["volumes.data"]?.applies == .now)
    }

    @Test("volumes come and go at once where the run has places for them, as many as are free")
    func slots() throws {
        let volumes = (0..<4).map { _ in ids.next() as VolumeID }
        let first = volumes[0]
        let mounts = volumes.enumerated().map { VolumeMount(volume: "v\($0)", volumeID: $1, path: "/v\($0)") }
        var machine = Self.machine(.running) { $0.volumes = [mounts[0]] }
        machine.status.shape = MachineShape(machine.spec, slots: 3)
        #expect(machine.status.shape?.slots == [first.description, "", ""])
        #expect(machine.status.shape?.freeSlots == [1, 2] && machine.status.slot(of: first) == 0)
        let plan = try Self.plan(machine, live: [.volumes]) {
            $0.attach = Array(mounts[1...])
            $0.detach = ["v0"]
        }
        let moments: [String: ChangeMoment] = [
            "volumes.v0": .now, "volumes.v1": .now, "volumes.v2": .now, "volumes.v3": .nextStart,
        ]
        #expect(plan.mapValues { $0.applies } == moments)
        #expect(plan["volumes.v3"]?.reason == "all 3 hot-plug slots are in use")
        let paused = { (machine: VirtualMachine) in
            var machine = machine
            machine.status.phase = .paused
            return machine
        }(machine)
        let later = try Self.plan(paused, live: [.volumes]) {
            $0.attach = [mounts[1]]
            $0.detach = ["v0"]
        }
        #expect(later["volumes.v0"]?.applies == .refused && later["volumes.v1"]?.applies == .nextStart)
        // One that is leaving is gone for who asks, and comes back only when it is.
        machine.spec.leave(first)
        #expect(machine.awaitingRestart.isEmpty)
        var wanted = machine
        var again = MachineChange()
        again.attach = [mounts[0]]
        #expect(throws: CoveyError.self) { try again.apply(to: &wanted, image: nil, volumes: 12) }
        machine.status.shape?.setSlot(7, to: first)
        #expect(machine.status.shape?.slots?.count == 3)
    }

    @Test("networks of a machine that runs are refused, with what to do")
    func networks() throws {
        let machine = Self.machine(.running)
        var wanted = machine
        wanted.spec.networks = [NetworkAttachment(network: "web")]
        let plan = MachineChangePlan(from: machine, to: wanted, live: [])
        #expect(plan.fields.map(\.applies) == [.refused])
        #expect(plan.refusal?.code == .conflict && plan.refusal?.remedy?.contains("covey vm stop web") == true)
        #expect(MachineChangePlan(from: machine, to: machine, live: []).fields.isEmpty)
    }

    @Test("a disk that shrinks, a volume or path that is not there, or --rm with protection is refused with its code")
    func refused() throws {
        func code(_ machine: VirtualMachine, _ body: (inout MachineChange) -> Void) -> ErrorCode? {
            do {
                _ = try Self.plan(machine, body)
                return nil
            } catch { return (error as? CoveyError)?.code }
        }
        let grown = Self.machine(.stopped) { $0.disk = .gibibytes(4) }
        #expect(code(grown) { $0.disk = .gibibytes(3) } == .invalid)
        #expect(code(Self.machine(.stopped)) { $0.disk = .mebibytes(50) } == .invalid)
        #expect(code(grown) { $0.disk = .gibibytes(4) } == nil)
        #expect(code(grown) { $0.detach = ["data"] } == .notFound)
        let mounts = (0..<13).map { VolumeMount(volume: "v\($0)", volumeID: ids.next(), path: "/v\($0)") }
        #expect(code(grown) { $0.attach = mounts } == .exhausted)
        #expect(
            code(grown) { $0.attach = [mounts[0], VolumeMount(volume: "x", volumeID: ids.next(), path: "/v0")] }
                == .conflict)
        #expect(code(Self.machine(.stopped) { $0.removeWhenStopped = true }) { $0.protected = true } == .conflict)
    }

    @Test("a copy is stopped, on the same networks with nothing of its own there, and says what it leaves out")
    func clones() throws {
        let source = Self.machine(.stopped) {
            $0.networks = [
                NetworkAttachment(
                    network: "web", networkID: ids.next(), address: IPv4Address("10.0.0.2"),
                    mac: MACAddress("02:00:00:00:00:01"))
            ]
            $0.ports = PublishedPort.list("8080:80") ?? []
            $0.volumes = [
                VolumeMount(volume: "data", volumeID: ids.next(), path: "/data"),
                VolumeMount(volume: "base", volumeID: ids.next(), path: "/base", readOnly: true),
            ]
            $0.protected = true
            $0.startRequest = 7
            $0.shares = [SharedFolder("/srv:/srv")].compactMap(\.self)
        }
        let clone = MachineClone(of: source)
        #expect(clone.spec.wanted == .stopped && clone.spec.startRequest == 0 && !clone.spec.protected)
        #expect(clone.spec.source == MachineSource(machine: source.metadata.id, name: "web"))
        #expect(clone.spec.networks.first?.networkID == source.spec.networks.first?.networkID)
        #expect(clone.spec.networks.allSatisfy { $0.address == nil && $0.mac == nil })
        #expect(clone.spec.ports.isEmpty && clone.spec.volumes.map(\.volume) == ["base"])
        #expect(source.spec.shares.count == 1 && clone.spec.shares.isEmpty)
        #expect(clone.left.count == 3)
        for phase in [MachinePhase.running, .paused, .stopping, .starting, .unknown] {
            #expect(throws: CoveyError.self) { try MachineClone.check(Self.machine(phase)) }
        }
        try MachineClone.check(source)
        var suspended = source
        suspended.status.suspended = SuspendedRun(
            runGeneration: 1, at: Timestamp(milliseconds: 0), size: .mebibytes(1))
        #expect(throws: CoveyError.self) { try MachineClone.check(suspended) }
    }
}
