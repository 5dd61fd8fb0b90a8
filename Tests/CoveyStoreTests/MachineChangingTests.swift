internal import CoveyModel
internal import CoveyRepositories
internal import Testing

@Suite("Changing machines", .timeLimit(.minutes(1)))
struct MachineChangingTests {
    @Test("a change for another revision is a conflict that names both, and changes nothing")
    func revisions() async throws {
        let fixture = try await Fixture()
        let made = try await fixture.create("web")
        let seen = Revision(made.metadata.revision)
        let first = try await fixture.machines.change(
            made.metadata.id, expected: seen, requestID: "a", parameters: "a"
        ) { $0.spec.cpus = 2 }
        #expect(first.before.spec.cpus == 1 && first.after.spec.cpus == 2)
        let error = await #expect(throws: CoveyError.self) {
            try await fixture.machines.change(made.metadata.id, expected: seen, requestID: "b", parameters: "b") {
                $0.spec.cpus = 3
            }
        }
        #expect(error?.code == .conflict)
        #expect(error?.message.contains("revision \(first.after.metadata.revision)") == true)
        #expect(error?.message.contains("revision \(seen)") == true)
        #expect(try await fixture.machines.get(made.metadata.id).spec.cpus == 2)
        // A repeat of what was carried out is none for another revision.
        let again = try await fixture.machines.change(
            made.metadata.id, expected: seen, requestID: "a", parameters: "a"
        ) { $0.spec.cpus = 9 }
        #expect(again.after == first.after)
    }

    @Test("changes from many clients at once are all there, or a conflict: none is lost")
    func concurrent() async throws {
        let fixture = try await Fixture()
        let id = try await fixture.create("web").metadata.id
        let done = await withTaskGroup(of: String?.self) { group in
            for number in 0..<24 {
                group.addTask {
                    do {
                        _ = try await fixture.machines.change(id, requestID: "r\(number)", parameters: "\(number)") {
                            $0.metadata.labels["l\(number)"] = "x"
                            $0.spec.environment["E\(number)"] = "y"
                            $0.spec.cpus += 1
                        }
                        return "\(number)"
                    } catch { return nil }
                }
            }
            return await group.reduce(into: [String]()) { all, one in one.map { all.append($0) } }
        }
        let machine = try await fixture.machines.get(id)
        #expect(!done.isEmpty)
        #expect(machine.metadata.labels == Dictionary(uniqueKeysWithValues: done.map { ("l\($0)", "x") }))
        #expect(machine.spec.environment == Dictionary(uniqueKeysWithValues: done.map { ("E\($0)", "y") }))
        #expect(machine.spec.cpus == 1 + done.count)
        #expect(machine.metadata.generation == 1 + Int64(done.count))
        #expect(try await fixture.machines.list(labels: ["l\(done[0])": "x"]).items.map(\.metadata.id) == [id])
    }

    @Test("a dry run checks as the change does, and writes nothing")
    func dryRun() async throws {
        let fixture = try await Fixture()
        let (id, other) = (try await fixture.create("web").metadata.id, try await fixture.create("other").metadata.id)
        let volume = try await fixture.volume("data")
        let mount = VolumeMount(volume: "data", volumeID: volume, path: "/data")
        let before = try await fixture.store.currentRevision()
        let dry = try await fixture.machines.change(id, requestID: "r", parameters: "", dryRun: true) {
            $0.spec.volumes = [mount]
            $0.spec.cpus = 4
        }
        #expect(dry.after.spec.cpus == 4 && dry.after.spec.volumes == [mount])
        #expect(try await fixture.store.currentRevision() == before)
        let real = try await fixture.machines.change(id, requestID: "r", parameters: "") { $0.spec.volumes = [mount] }
        #expect(real.after.spec.volumes == [mount])
        #expect(try await fixture.repositories.volumes.get(volume).spec.attachments.map(\.machine) == [id])
        let taken = await code {
            _ = try await fixture.machines.change(other, requestID: "s", parameters: "", dryRun: true) {
                $0.spec.volumes = [mount]
            }
        }
        #expect(taken == .conflict)
    }

    @Test("a volume goes with a change while nothing runs, and stays while something may use it")
    func volumes() async throws {
        let fixture = try await Fixture()
        let id = try await fixture.create("web").metadata.id
        let volume = try await fixture.volume("data")
        let mount = VolumeMount(volume: "data", volumeID: volume, path: "/data")
        _ = try await fixture.machines.change(id, requestID: "a", parameters: "") { $0.spec.volumes = [mount] }
        try await fixture.machines.updateStatus(id) { status in
            status.phase = .running
            status.volumes = [volume]
        }
        let used = await code {
            _ = try await fixture.machines.change(id, requestID: "b", parameters: "") { $0.spec.volumes = [] }
        }
        #expect(used == .conflict)
        try await fixture.machines.updateStatus(id) { $0.phase = .stopped }
        _ = try await fixture.machines.change(id, requestID: "c", parameters: "") { $0.spec.volumes = [] }
        #expect(try await fixture.repositories.volumes.get(volume).spec.attachments.isEmpty)
    }

    @Test("a copy is made of a machine that stands still, whose image counts as used, and of no other")
    func clones() async throws {
        let fixture = try await Fixture()
        let source = try await fixture.create("web")
        let id = source.metadata.id
        func clone(_ name: String, _ request: String) async throws -> VirtualMachine {
            try await fixture.machines.create(
                .standard, name: name, spec: MachineClone(of: try await fixture.machines.get(id)).spec,
                node: fixture.node, requestID: request, kind: .cloneMachine
            ).machine
        }
        try await fixture.machines.updateStatus(id) { $0.phase = .running }
        #expect(await code { _ = try await clone("shop", "a") } == .conflict)
        try await fixture.machines.updateStatus(id) { $0.phase = .stopped }
        let made = try await clone("shop", "b")
        #expect(made.spec.imageID == source.spec.imageID && made.spec.source?.machine == id)
        // A repeat finds what was made, though the source runs again and is another one by now.
        _ = try await fixture.machines.change(id, requestID: "c", parameters: "") { $0.spec.cpus = 3 }
        try await fixture.machines.updateStatus(id) { $0.phase = .running }
        #expect(try await clone("shop", "b").metadata.id == made.metadata.id)
    }
}

extension Fixture {
    /// A volume that can be attached.
    fileprivate func volume(_ name: String) async throws -> VolumeID {
        let made = try await repositories.volumes.create(
            .standard, name: name, spec: VolumeSpec(size: .mebibytes(16)), node: node, requestID: "v-\(name)")
        try await repositories.volumes.updateStatus(made.volume.metadata.id) { $0.state = .ready }
        return made.volume.metadata.id
    }
}
