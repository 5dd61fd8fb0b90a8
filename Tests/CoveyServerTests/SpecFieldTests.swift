import CoveyModel
import FoundationEssentials
import Testing

@Suite("What a copy, a restore and a successor do with each field of a spec")
struct SpecFieldTests {
    private static let blank = MachineSpec(image: "", wanted: .stopped)
    private let now = Timestamp(milliseconds: 1000)

    /// A VM with no field at its default.
    private func original() throws -> VirtualMachine {
        var machine = ConversionTests.machine
        var spec = machine.spec
        spec.nextKernel = KernelChoice(name: "next", id: ConversionTests.ids.next())
        spec.volumes = [VolumeMount(volume: "data", volumeID: ConversionTests.ids.next(), path: "/data")]
        spec.unclaimedVolumes = [VolumeMount(volume: "more", volumeID: ConversionTests.ids.next(), path: "/more")]
        spec.unclaimedPorts = PublishedPort.list("81:81") ?? []
        spec.driverSelection = DriverSelection(automatic: true, fromSetting: false)
        spec.cpuLimit = CPULimit(millis: 500)
        spec.claimsAtStart = true
        spec.forksVolumes = true
        spec.hasTenantCA = true
        spec.awaitsAttach = true
        spec.annotations = ["a": "b"]
        spec.placement = Placement()
        spec.placement?.onPartition = .stop
        spec.placement?.replicateMilliseconds = 60_000
        spec.backups = try BackupSchedule(store: "s", every: .seconds(60), keep: 2, since: now)
        spec.pendingTTL = PendingTTL(.seconds(1), action: nil)
        spec.onExpiry = .stop
        spec.powersOff = true
        spec.suspends = true
        spec.startsCold = true
        spec.idleMilliseconds = 60_000
        spec.autoResumeMilliseconds = 60_000
        spec.sleeps = true
        spec.migration = MigrationRequest(machine.metadata.id, to: ConversionTests.ids.next(), mode: .cold)
        spec.task = TaskAssignment(task: ConversionTests.ids.next(), attempt: 1, program: Program(arguments: ["x"]))
        spec.service = ServiceMembership(id: ConversionTests.ids.next(), name: "db", slot: 1, version: 1)
        spec.commandExec = "exec"
        machine.spec = spec
        machine.status.hasFiles = nil
        return machine
    }

    private func values(_ spec: MachineSpec) throws -> [String: JSONValue] {
        try JSONDecoder().decode([String: JSONValue].self, from: JSONEncoder().encode(spec))
    }

    private func check(
        _ derived: MachineSpec, of source: MachineSpec, or fresh: MachineSpec = blank,
        _ rule: (SpecField) -> SpecField.Rule
    ) throws {
        let result = try values(derived)
        let kept = try values(source)
        let defaults = try values(fresh)
        for field in SpecField.all where rule(field) != .adjusts {
            #expect(result[field.name] == (rule(field) == .keeps ? kept : defaults)[field.name], "\(field.name)")
        }
    }

    @Test("every stored field has one row, and a value in the sample")
    func rows() throws {
        let stored = Mirror(reflecting: Self.blank).children.compactMap(\.label).map { String($0.trimmingPrefix("_")) }
        #expect(SpecField.all.map(\.name).sorted() == stored.sorted())
        let sample = try values(original().spec)
        let defaults = try values(Self.blank)
        #expect(stored.filter { sample[$0] == defaults[$0] } == [])
    }

    @Test("a copy")
    func copy() throws {
        let machine = try original()
        try check(MachineClone(of: machine).spec, of: machine.spec, \.copy)
    }

    @Test("a restore")
    func restore() throws {
        var machine = try original()
        // The cluster ports of a service's VM belong to the service.
        machine.spec.service = nil
        // A copy's disk has its files already.
        machine.status.copiedFrom = nil
        let manifest = BackupManifest(
            contents: BackupContents(image: "debian", kernel: "6.1", rootDisk: .gibibytes(1), volumes: []),
            architecture: .amd64, machine: machine, configuration: ImageConfiguration(), kernelDigest: "", networks: [])
        let request = RestoredMachine(manifest, name: machine.metadata.name, isInCluster: true).request
        try check(MachineSpec(request, cpus: 1, memory: .mebibytes(256), accel: .auto), of: machine.spec, \.restore)
    }

    @Test("a successor")
    func successor() throws {
        let old = try original()
        let mount = old.spec.volumes[0]
        let metadata = Metadata(id: try #require(mount.volumeID), name: "data", tenant: "team", createdAt: now)
        let volume = Volume(
            metadata: metadata, spec: VolumeSpec(size: .gibibytes(1)), status: VolumeStatus(state: .ready))
        let left = Succession(from: old, to: nil, volumes: [volume], keepsReplicas: true, at: now).volumes
        var new = VirtualMachine(metadata: ConversionTests.metadata(), spec: Self.blank, status: MachineStatus())
        new.spec.volumes = [mount]
        new.spec.claimsAtStart = true
        let heir = try #require(Succession(from: nil, to: new, volumes: left, keepsReplicas: true, at: now).after)
        try check(heir.spec, of: old.spec, or: new.spec, \.successor)
        #expect(heir.spec.replicationInterval == old.spec.replicationInterval)
    }
}
