import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Testing

/// What the disks of forked machines stand on.
extension ForkTests {
    @Test("layers stay as long as a disk stands on them, and go with the last one")
    func layers() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            #expect(try await rig.wait(fork(rig, id, ["a"])).status.state == .succeeded)
            let copy = try await named(rig, "a").metadata.id
            #expect(try rig.layers().count == 1)
            try await rig.want(id, .deleteMachine) { $0.markDeleted(because: .requested) }
            try await rig.wait(id, "gone") { $0 == nil }
            #expect(try rig.layers().count == 1)
            try await rig.want(copy, .deleteMachine) { $0.markDeleted(because: .requested) }
            try await rig.wait(copy, "gone") { $0 == nil }
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test(
        "more than eight layers are merged while the machine runs, whoever dies, and go when nobody needs them",
        arguments: ["layers.begun", "layers.merged"])
    func mergedLayers(point: String) async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            await rig.kill()
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: point) { died.finish() })
            for number in 1...8 {
                #expect(try await rig.wait(fork(rig, id, ["n\(number)"])).status.state == .succeeded)
            }
            #expect(try await rig.repositories.machines.get(id).status.diskLayers == 8)
            let last = try await fork(rig, id, ["n9"])
            try await deaths.end()
            await rig.kill()
            try rig.start()
            #expect(try await rig.wait(last).status.state == .succeeded)
            try await rig.wait(id, "merged layers") { $0?.status.diskLayers == 2 }
            try await expectSource(rig, id)
            for number in 1...9 {
                let copy = try await named(rig, "n\(number)").metadata.id
                try await rig.want(copy, .deleteMachine) { $0.markDeleted(because: .requested) }
                try await rig.wait(copy, "gone") { $0 == nil }
            }
            try await rig.want(id, .stopMachine) { $0.wanted = .stopped }
            try await rig.wait(id, "stopped") { $0?.status.phase == .stopped }
            try await rig.want(id, .startMachine) {
                $0.wanted = .running
                $0.startRequest += 1
            }
            try await rig.wait(id, "running") { $0?.status.phase == .running }
            try await rig.eventually("two are left") { try rig.layers().count == 2 }
        }
    }

    @Test("the layer that a machine goes on writing to, since its fork was cut off, is not merged")
    func writtenLayer() async throws {
        try await Rig.with { rig in
            rig.host.fail("merge", with: CoveyError(.exhausted, "no room"))
            try rig.start()
            let id = try await running(rig)
            for number in 1...9 {
                #expect(try await rig.wait(fork(rig, id, ["n\(number)"])).status.state == .succeeded)
            }
            await rig.kill()
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: "fork.layered") { died.finish() })
            let operation = try await fork(rig, id, ["last"])
            try await deaths.end()
            await rig.kill()
            let layers = try readText("\(rig.layout.disk(id)).layers").split(separator: "\n")
            let newest = try #require(layers.first)
            let written = "\(newest).raw"
            let content = try readFile(written)
            // Nobody wants it any more, and the same run goes on.
            _ = try await rig.repositories.machines.updateSpec(id) { $0.fork = nil }
            rig.host.fail("merge", with: nil)
            try rig.start()
            #expect(try await rig.wait(operation).status.state == .cancelled)
            try await rig.wait(id, "merged layers") { $0?.status.diskLayers.map { $0 < 9 } == true }
            #expect(try await rig.repositories.machines.get(id).status.diskLayers == 3)
            #expect(try readFile(written) == content)
            try await expectSource(rig, id)
        }
    }

    @Test("a list of layers that cannot be read keeps all layers, and stops neither a daemon nor a deletion")
    func unreadableLayers() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try await running(rig)
            let other = try await running(rig, "other")
            #expect(try await rig.wait(fork(rig, id, ["a"])).status.state == .succeeded)
            let copy = try await named(rig, "a").metadata.id
            await rig.kill()
            let list = "\(rig.layout.disk(other)).layers"
            try makeFolder(list)
            try rig.start()
            for machine in [id, copy] {
                try await rig.want(machine, .deleteMachine) { $0.markDeleted(because: .requested) }
                try await rig.wait(machine, "gone") { $0 == nil }
            }
            #expect(try rig.layers().count == 1)
            try removeTree(list)
            try await rig.want(other, .deleteMachine) { $0.markDeleted(because: .requested) }
            try await rig.wait(other, "gone") { $0 == nil }
            #expect(try await rig.leftovers().isEmpty)
        }
    }
}
