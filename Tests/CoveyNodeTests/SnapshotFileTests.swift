import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Glibc
import Synchronization
import Testing

@testable import CoveyNode

@Suite("Snapshots as files", .timeLimit(.minutes(Fuzzer.minutes))) struct SnapshotFileTests {
    private static let text = "what its disk holds"

    /// Exports a snapshot of a machine that ran, and removes both. Returns the file's path.
    private func exported(_ rig: Rig) async throws -> String {
        let (machine, created) = try await rig.create("web")
        let id = machine.metadata.id
        _ = try await rig.wait(created)
        try writeFileAtomically(rig.layout.disk(id), Array(Self.text.utf8))
        let taken = try await rig.repositories.snapshots.create(
            of: id, name: "one", drivers: [.qemu], requestID: "take")
        #expect(try await rig.wait(taken.operation).status.state == .succeeded)
        let snapshot = try await rig.repositories.snapshots.get(.standard, "one")
        let path = "\(rig.folder)/one.snapshot"
        try writeFileAtomically(path, try await file(rig, snapshot))
        // The snapshot's own template goes by itself.
        try await rig.eventually("no template is left") { try rig.templates().isEmpty }
        try await rig.want(id, .deleteMachine) { $0.markDeleted(because: .requested) }
        try await rig.wait(id, "gone") { $0 == nil }
        try await remove(rig, snapshot)
        return path
    }

    private func file(_ rig: Rig, _ snapshot: Snapshot) async throws -> [UInt8] {
        let transfer = try #require(rig.current).snapshotTransfer
        let bytes = Mutex<[UInt8]>([])
        try await transfer.exportSnapshot(snapshot) { part in bytes.withLock { $0 += part } }
        return bytes.withLock { $0 }
    }

    private func remove(_ rig: Rig, _ snapshot: Snapshot) async throws {
        _ = try await rig.repositories.snapshots.requestRemoval(
            snapshot.metadata.id, node: rig.node, requestID: "rm-\(snapshot.metadata.id)", disposal: .purge)
        try await nothingLeft(rig)
    }

    private func nothingLeft(_ rig: Rig) async throws {
        try await rig.eventually("nothing is left") {
            guard try await rig.repositories.snapshots.list().items.isEmpty else { return false }
            return try await rig.leftovers().isEmpty
        }
    }

    private func imported(
        _ rig: Rig, _ path: String, as name: String? = nil, obstacle: ErrorCode? = nil
    ) async throws -> Snapshot {
        let transfer = try #require(rig.current).snapshotTransfer
        let machine = MachineSource(machine: Rig.ids.next(VirtualMachine.self), name: "web")
        let snapshot = try await transfer.snapshotManifest(of: path).arrival(
            Rig.ids.next(Snapshot.self), name: name, tenant: .standard, of: machine, on: rig.node)
        let made = try await transfer.importSnapshot(snapshot, from: path)
        #expect(made.obstacle?.code == obstacle)
        return made.snapshot
    }

    @Test("a machine goes on with what a file holds, when the snapshot and its machine are long gone")
    func roundTrip() async throws {
        try await Rig.with { rig in
            try rig.start()
            let path = try await exported(rig)
            let snapshot = try await imported(rig, path, as: "two")
            #expect(snapshot.status.state == .ready && snapshot.status.memory != nil && snapshot.status.driver == .qemu)
            let layer = try #require(try rig.layers().first)
            #expect(try readText("\(rig.folder)/vms/.layers/\(layer)") == Self.text)
            let taken = await #expect(throws: CoveyError.self) { try await imported(rig, path, as: "two") }
            #expect(taken?.code == .conflict)
            let content = try await rig.repositories.snapshots.get(.standard, "two").spec.content
            let made = try await rig.repositories.machines.create(
                .standard, name: "other", spec: content, node: rig.node, requestID: "begin")
            let begun = try await rig.wait(made.operation)
            #expect(begun.status.state == .succeeded, "\(String(describing: begun.status.error))")
            let boots = rig.host.ledger.count { event in
                if case .booted = event { true } else { false }
            }
            #expect(boots == 1, "it goes on, and does not boot")
            try await rig.want(made.machine.metadata.id, .deleteMachine) { $0.markDeleted(because: .requested) }
            try await rig.wait(made.machine.metadata.id, "gone") { $0 == nil }
            try await remove(rig, snapshot)
        }
    }

    @Test(
        "a file that is cut off, changed or another one is refused, and leaves nothing",
        arguments: ["cut", "changed", "foreign", "empty"])
    func damaged(_ damage: String) async throws {
        try await Rig.with { rig in
            try rig.start()
            let path = try await exported(rig)
            var bytes = try readFile(path)
            switch damage {
            case "cut": bytes.removeLast(2048)
            case "changed":
                let text = Array(Self.text.utf8)
                let found = bytes.indices.first { bytes[$0...].starts(with: text) }
                let place = try #require(found)
                bytes[place] ^= 1
            case "foreign": bytes = [UInt8](repeating: 65, count: 4096)
            case _: bytes = []
            }
            try writeFileAtomically(path, bytes)
            let error = await #expect(throws: CoveyError.self) { try await imported(rig, path) }
            let expected: ErrorCode = damage == "cut" || damage == "changed" ? .corrupt : .invalid
            #expect(error?.code == expected)
            #expect(error?.remedy != nil)
            #expect(try await rig.repositories.snapshots.list().items.isEmpty)
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test("a mutated file gives the original content or an error, and only the expected files")
    func fileFuzz() async throws {
        // A long run would outlast the rig's deadline.
        let original = Mutex<[UInt8]>([])
        try await Rig.with { rig in
            try rig.start()
            let bytes = try readFile(try await exported(rig))
            original.withLock { $0 = bytes }
        }
        let (folder, names) = (
            "/tmp/covey-fuzz-\(UInt64.random(in: .min ... .max))", SnapshotArchive.files(hasMemory: true)
        )
        defer { try? removeTree(folder) }
        let machine = MachineSource(machine: Rig.ids.next(VirtualMachine.self), name: "web")
        let (id, node) = (Rig.ids.next(Snapshot.self), Rig.ids.next(Node.self))
        try await BlockingPool().run { cancellation in
            for input in Fuzzer([original.withLock { $0 }], rounds: 400) {
                try makeFolder("\(folder)/files")
                let file = try openFile("\(folder)/input", [.writeOnly, .create])
                try writeAll(file.raw, input.withTarChecksums)
                do {
                    let snapshot = try SnapshotArchive.manifest(of: "\(folder)/input").arrival(
                        id, name: nil, tenant: .standard, of: machine, on: node)
                    #expect(snapshot.metadata.id == id && snapshot.status.node == node, "\(input)")
                    try SnapshotArchive.unpack("\(folder)/input", names, into: "\(folder)/files", cancellation)
                    #expect(try readText("\(folder)/files/disk") == Self.text, "\(input)")
                } catch let error as CoveyError {
                    #expect(
                        [.corrupt, .invalid, .unsupported, .exhausted].contains(error.code), "\(input): \(error)")
                    #expect(!input.isOriginal, "\(error)")
                }
                #expect(try Set(listFolder("\(folder)/files")).isSubset(of: names), "\(input)")
                #expect(try listFolder(folder) == ["files", "input"], "\(input)")
                try removeTree(folder)
            }
        }
    }

    @Test("memory that is larger than its machine's is refused before anybody reads it")
    func hollow() async throws {
        try await Rig.with { rig in
            try rig.start()
            let path = try await exported(rig)
            let (folder, names) = ("\(rig.folder)/open", SnapshotArchive.files(hasMemory: true))
            try makeFolder(folder)
            let manifest = try SnapshotArchive.manifest(of: path)
            try SnapshotArchive.unpack(path, names, into: folder, Cancellation())
            try check("truncate") { truncate("\(folder)/state", 4 << 40) }
            let bytes = Mutex<[UInt8]>([])
            try await SnapshotArchive.send(manifest, names, in: folder, BlockingPool()) { part in
                bytes.withLock { $0 += part }
            }
            try writeFileAtomically(path, bytes.withLock { $0 })
            let error = await #expect(throws: CoveyError.self) { try await imported(rig, path) }
            #expect(error?.code == .corrupt)
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test("of a machine that is larger than the host only the disk is kept")
    func larger() async throws {
        try await Rig.with { rig in
            try rig.start()
            let path = try await exported(rig)
            await rig.kill()
            var settings = NodeSettings()
            settings.memory = .mebibytes(16)
            try rig.start(settings: settings)
            let snapshot = try await imported(rig, path, obstacle: .unsupported)
            #expect(snapshot.status.state == .ready && snapshot.status.memory == nil)
            try await remove(rig, snapshot)
        }
    }

    @Test("an import that could not be taken back, since the store was away, is gone once it answers")
    func leftPending() async throws {
        try await Rig.with { rig in
            try rig.start()
            let path = try await exported(rig)
            await rig.kill()
            let passed = Mutex<Set<String>>([])
            let faults = FaultPoints { name in
                guard name == "import.layered" || name == "snapshot.files" else { return }
                guard passed.withLock({ $0.insert(name).inserted }) else { return }
                throw CoveyError(.unavailable, "the store does not answer")
            }
            try rig.start(faults: faults)
            let error = await #expect(throws: CoveyError.self) { try await imported(rig, path) }
            #expect(error?.code == .unavailable)
            try await nothingLeft(rig)
        }
    }

    @Test("where there is no room, an import and an export leave nothing")
    func full() async throws {
        try await Rig.with { rig in
            try rig.start()
            let path = try await exported(rig)
            rig.host.fail("layer", with: CoveyError(.exhausted, "no room"))
            let refused = await #expect(throws: CoveyError.self) { try await imported(rig, path) }
            #expect(refused?.code == .exhausted)
            #expect(try await rig.leftovers().isEmpty)
            rig.host.fail("layer", with: nil)
            let snapshot = try await imported(rig, path)
            rig.host.fail("flatten", with: CoveyError(.exhausted, "no room"))
            let error = await #expect(throws: CoveyError.self) { try await file(rig, snapshot) }
            #expect(error?.code == .exhausted)
            #expect(try rig.templates().isEmpty)
        }
    }

    @Test(
        "what a daemon killed in the middle has left is removed by the next",
        arguments: ["import.recorded", "import.unpacked", "import.layered", "export.prepared"])
    func killed(point: String) async throws {
        try await Rig.with { rig in
            try rig.start()
            let path = try await exported(rig)
            await rig.kill()
            try rig.start(faults: dieOnce(at: point) {})
            if point == "export.prepared" {
                let snapshot = try await imported(rig, path)
                // Once a machine runs, the daemon has swept what the one before had left.
                _ = try await rig.wait(rig.create("other").operation)
                await #expect(throws: FaultInjected.self) { try await file(rig, snapshot) }
                #expect(try !rig.templates().isEmpty)
                await rig.kill()
                try rig.start()
                try await rig.eventually("no template is left") { try rig.templates().isEmpty }
            } else {
                await #expect(throws: FaultInjected.self) { try await imported(rig, path) }
                await rig.kill()
                try rig.start()
                try await nothingLeft(rig)
            }
        }
    }
}
