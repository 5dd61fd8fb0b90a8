import CoveyModel
import Testing

@Suite("What passes between a VM and its volumes")
struct SuccessionTests {
    private static let ids = IdentifierSource(time: { Timestamp(milliseconds: 0) })
    private let now = Timestamp(milliseconds: 1000)
    private let holder: NodeID = ids.next()
    private let volume = Volume(
        metadata: Metadata(id: ids.next(), name: "data", tenant: "default", createdAt: Timestamp(milliseconds: 0)),
        spec: VolumeSpec(size: .gibibytes(1)), status: VolumeStatus(state: .ready, node: ids.next()))

    private func machine(isProtected: Bool = false, _ change: (inout VirtualMachine) -> Void = { _ in }) throws
        -> VirtualMachine
    {
        var machine = VirtualMachine(
            metadata: Metadata(id: Self.ids.next(), name: "db", tenant: "default", createdAt: now),
            spec: MachineSpec(image: "postgres"), status: MachineStatus())
        machine.spec.volumes = [VolumeMount(volume: "data", volumeID: volume.metadata.id, path: "/data")]
        if isProtected {
            machine.spec.placement = Placement()
            machine.spec.placement?.onPartition = .stop
            machine.spec.placement?.replicateMilliseconds = 60_000
            machine.spec.backups = try BackupSchedule(store: "s", every: .seconds(60), keep: 1, since: now)
        }
        change(&machine)
        return machine
    }

    private func released(afterRun: Int64? = 1, keepsReplicas: Bool = true) throws -> Volume {
        let old = try machine(isProtected: true) {
            $0.status.runGeneration = 1
            $0.status.replica = ReplicaStatus(
                node: holder, takenAt: now, volumes: [volume.metadata.id], transferred: ByteCount(0), afterRun: afterRun
            )
        }
        return Succession(from: old, to: nil, volumes: [volume], keepsReplicas: keepsReplicas, at: now).volumes[0]
    }

    private func heir(_ machine: VirtualMachine, of volume: Volume) throws -> VirtualMachine {
        try #require(Succession(from: nil, to: machine, volumes: [volume], keepsReplicas: true, at: now).after)
    }

    private func backup(of machine: VirtualMachine, at second: Int64, in store: Identifier<BackupStore>) -> Backup {
        var backup = Backup(
            id: Self.ids.next(), store: "s", vm: machine.metadata.name, vmID: machine.metadata.id, tenant: "default",
            takenAt: Timestamp(milliseconds: second * 1000), size: ByteCount(1), scheduled: true)
        backup.join(seriesOf: machine, in: store)
        return backup
    }

    @Test("a replica without the final round is inherited as outdated, so nothing fails over to it unasked")
    func outdated() throws {
        #expect(try heir(machine(isProtected: true), of: released()).failoverObstacle(at: now) == nil)
        #expect(
            try heir(machine(isProtected: true), of: released(afterRun: nil)).failoverObstacle(at: now) == .outdated)
    }

    @Test("a VM that has run inherits no replica, since a failover would give it a new root disk")
    func hasRun() throws {
        #expect(try heir(machine(isProtected: true) { $0.status.runGeneration = 1 }, of: released()).replica == nil)
    }

    @Test("while a node would sweep it, a volume claims no replica, but keeps its schedule")
    func mixedVersions() throws {
        let left = try released(keepsReplicas: false)
        #expect(left.status.replication == nil)
        #expect(left.status.backups != nil)
    }

    @Test("a temporary VM and a reader get no schedule, and only a container gets failover")
    func roles() throws {
        let left = try released()
        #expect(try heir(machine { $0.spec.removeWhenStopped = true }, of: left).spec.backups == nil)
        #expect(try heir(machine { $0.spec.volumes[0].readOnly = true }, of: left).spec.backups == nil)
        #expect(try heir(machine(), of: left).spec.backups != nil)
        #expect(try !heir(machine(), of: left).spec.isHighlyAvailable)
        #expect(try heir(machine { $0.spec.claimsAtStart = true }, of: left).replica?.inherited == true)
    }

    @Test("a series continues only with all volumes of the last backup, or at the same position in the same cluster")
    func series() throws {
        let store: Identifier<BackupStore> = Self.ids.next()
        let same = try machine()
        let larger = try machine {
            $0.spec.volumes.append(VolumeMount(volume: "x", volumeID: Self.ids.next(), path: "/x"))
        }
        let older = [same, larger].map { backup(of: $0, at: 1, in: store) }
        #expect(backup(of: try machine(), at: 2, in: store).predecessors(among: older) == [same.metadata.id])

        func declared() throws -> VirtualMachine {
            try machine {
                $0.spec.volumes = []
                $0.metadata.labels[Metadata<VirtualMachine>.stackLabel] = "shop"
            }
        }
        let first = backup(of: try declared(), at: 1, in: store)
        let loose = backup(of: try machine { $0.spec.volumes = [] }, at: 1, in: store)
        #expect(backup(of: try declared(), at: 2, in: store).predecessors(among: [first, loose]) == [first.vmID])
        #expect(backup(of: try declared(), at: 2, in: Self.ids.next()).predecessors(among: [first]).isEmpty)
    }

    @Test("protection refuses every deletion but that of a failed creation", arguments: DeletionReason.allCases)
    func protection(_ reason: DeletionReason) throws {
        var spec = try machine { $0.spec.protected = true }.spec
        spec.markDeleted(because: reason)
        #expect(spec.deleting == (reason == .failedCreation))
    }

    @Test("a task's VM cannot be protected")
    func task() throws {
        var running = try machine {
            $0.spec.task = TaskAssignment(task: Self.ids.next(), attempt: 1, program: Program(arguments: ["x"]))
        }
        var change = MachineChange()
        change.protected = true
        let error = #expect(throws: CoveyError.self) { try change.apply(to: &running, volumes: 12, kernel: nil) }
        #expect(error?.message.contains("belongs to a task") == true)
    }
}
