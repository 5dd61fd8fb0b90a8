import CoveyModel
import Testing

private let ids = IdentifierSource(time: { Timestamp(milliseconds: 1) })

@Suite("Activities of a VM") struct ActivityTests {
    /// A VM whose record shows one activity and no other; nil for an activity that no record shows.
    private func machine(during activity: Activity) -> VirtualMachine? {
        let id: MachineID = ids.next()
        var spec = MachineSpec(image: "debian")
        spec.wanted = .running
        var status = MachineStatus(phase: .stopped)
        status.runGeneration = 1
        switch activity {
        case .start: status.phase = .starting
        case .stop:
            status.phase = .running
            spec.wanted = .stopped
        case .suspend:
            status.phase = .running
            status.suspended = SuspendedRun(runGeneration: 1, at: Timestamp(milliseconds: 0), size: .mebibytes(1))
        case .capture: spec.fork = ForkRequest(template: ids.next(), names: ["copy"])
        case .resumption: status.forking = ids.next()
        case .migration: spec.migration = MigrationRequest(id, to: ids.next(), mode: .cold)
        case .restore: spec.origin = MachineOrigin(machine: id, name: "web", template: ids.next())
        case .hotplug:
            spec.volumes = [VolumeMount(volume: "data", volumeID: ids.next(), path: "/data")]
            spec.volumes[0].leaving = true
        case .deletion: spec.markDeleted(because: .requested)
        case .fileCopy, .recovery, .idleCopy, .liveCopy, .replicaRound, .finalRound: return nil
        }
        let metadata = Metadata<VirtualMachine>(
            id: id, name: "web", tenant: "default", labels: [:], createdAt: Timestamp(milliseconds: 0))
        return VirtualMachine(metadata: metadata, spec: spec, status: status)
    }

    private func refusal(_ check: () throws -> Void) -> CoveyError? {
        do { try check() } catch { return error as? CoveyError }
        return nil
    }

    @Test("a record shows its activity, and each one that waits for it is refused with that reason and a remedy")
    func pairs() {
        for current in Activity.allCases {
            guard let machine = machine(during: current) else { continue }
            #expect(machine.activities == [current] && !machine.isSteady)
            for newcomer in Activity.allCases where newcomer != current {
                let error = refusal { try machine.require(newcomer) }
                #expect((error != nil) == (newcomer.outcome(during: current) == .waits), "\(newcomer), \(current)")
                guard let error else { continue }
                #expect(error.code == .conflict && error.message == "vm web \(current.state)")
                #expect((error.remedy == nil) == (current == .deletion))
            }
        }
    }

    @Test("a deletion waits only for the final round, and nothing that writes to a stopped VM's disks meets a reader")
    func invariants() {
        #expect(Activity.allCases.filter { Activity.deletion.outcome(during: $0) == .waits } == [.finalRound])
        for writer in [Activity.start, .restore, .fileCopy, .recovery] {
            for reader in [Activity.idleCopy, .finalRound] {
                #expect(reader.outcome(during: writer) == .waits && writer.outcome(during: reader) != .proceeds)
            }
        }
    }

    @Test("a disk that is about to be replaced or moved is not cloned")
    func clone() throws {
        for activity in [Activity.capture, .resumption, .migration, .restore] {
            let source = try #require(machine(during: activity))
            #expect(refusal { try MachineClone.check(source) }?.message == "vm web \(activity.state)")
        }
    }
}
