import CoveyModel
import CoveyRepositories
import CoveyStorage
import CoveySystem
import CoveyTesting
import Synchronization
import Testing

@testable import CoveyNode

extension Pair {
    fileprivate func addStore() async throws {
        let stores = a.repositories.backupStores
        let spec = BackupStoreSpec(location: .directory("/store"), mayReachHost: true)
        var files = BackupCredentials.Files()
        files.password = "password"
        let access = BackupAccess(
            store: try stores.plan(.standard, name: "s", spec: spec),
            credentials: try BackupCredentials(files, for: spec.location))
        _ = try await stores.add(access, replaces: false, requestID: "store") { BackupStoreStatus() }
    }

    fileprivate func backUp(scheduled: Bool = false) async throws -> CoveyModel.Operation {
        try await a.repositories.backupRequests.create(
            BackupRequest(machine: id, store: "s", scheduled: scheduled), requestID: "\(Rig.ids.next(Backup.self))")
    }

    /// Holds each backup before its manifest until the returned stream is finished.
    fileprivate func holdUploads() -> AsyncStream<Void>.Continuation {
        let (stream, release) = AsyncStream<Void>.makeStream()
        a.backups.beforeManifest.set {
            try await stream.end()
            try Task.checkCancellation()
        }
        return release
    }

    fileprivate func awaitUpload() async throws {
        try await a.eventually("a backup is partly stored") { a.backups.all.contains { !$0.isComplete } }
    }

    fileprivate func condition() async throws -> Condition? {
        try await a.repositories.machines.get(id).status.condition(.backedUp)
    }

    fileprivate func expectNoCopies() async throws {
        try await a.eventually("the copies are removed") { try listFolder(a.layout.diskCopies).isEmpty }
    }
}

@Suite(.timeLimit(.minutes(10))) struct NodeBackupTests {
    @Test("a backup has the root disk and the volume", arguments: ["running", "stopped", "suspended"])
    func contents(state: String) async throws {
        try await Pair.with { pair in
            try await pair.addStore()
            if state != "running" {
                try await pair.a.want(pair.id, .stopMachine) { spec in
                    spec.wanted = .stopped
                    spec.suspends = state == "suspended"
                }
                try await pair.a.wait(pair.id, "it is down") { $0?.status.isDown == true }
            }
            let operation = try await pair.a.wait(pair.backUp())
            #expect(operation.status.state == .succeeded, "\(operation.status)")
            let status = try await pair.a.repositories.machines.get(pair.id).status
            let id = try #require(status.backup?.lastBackup)
            #expect("\(id)" == operation.spec.targetID && status.runGeneration == 1)

            let directory = pair.a.folder
            let archive = try pair.a.backups.archive(of: id)
            let wanted = Dictionary(
                uniqueKeysWithValues: [BackupArchive.root, BackupArchive.volume(0)].map {
                    ($0, BackupArchive.Wanted(path: "\(directory)/\($0)", sizes: 0...(1 << 40)))
                })
            func read(_ bytes: [UInt8]) throws {
                try writeFileAtomically("\(directory)/archive", bytes)
                let file = try openFile("\(directory)/archive", .readOnly)
                try BackupArchive.read(wanted, from: file.raw) { _ in }
            }
            try read(archive)
            #expect(try readFile("\(directory)/root.img").starts(with: "written".utf8))
            #expect(try readFile("\(directory)/volume-0.img").starts(with: "ext4".utf8))
            #expect(#expect(throws: CoveyError.self) { try read(archive.dropLast(1024)) }?.code == .corrupt)
            try await pair.expectNoCopies()
        }
    }

    @Test("a backup waits for a VM's first start, and is refused if none is wanted")
    func firstStart() async throws {
        try await Pair.with { pair in
            try await pair.addStore()
            await pair.a.kill()
            func backUp(_ name: String, starts: Bool) async throws -> CoveyModel.Operation {
                let machine = try await pair.a.create(name) { $0.wanted = starts ? .running : .stopped }.machine
                return try await pair.a.repositories.backupRequests.create(
                    BackupRequest(machine: machine.metadata.id, store: "s", scheduled: false), requestID: name)
            }
            let refusal = await #expect(throws: CoveyError.self) { try await backUp("idle", starts: false) }
            #expect(refusal?.message == "vm idle has no disk yet")
            let operation = try await backUp("new", starts: true)
            try await pair.restartAgents()
            try await pair.a.complete(operation)
        }
    }

    @Test(
        "an interrupted backup fails with a condition, and the next one removes its data",
        arguments: ["daemon", "store"])
    func interrupted(by cause: String) async throws {
        try await Pair.with { pair in
            try await pair.addStore()
            let release = pair.holdUploads()
            if cause == "store" { pair.a.backups.beforeManifest.set { throw CoveyError(.unavailable, "no server") } }
            let first = try await pair.backUp()
            try await pair.awaitUpload()
            if cause == "daemon" { try await pair.restartAgents() }
            let error = try await pair.a.wait(first).status.error
            #expect(
                error?.message == (cause == "store" ? "no server" : "the daemon stopped during the backup of vm web"))
            #expect(try await pair.condition()?.reason == "Failed")
            try await pair.expectNoCopies()

            release.finish()
            pair.a.backups.beforeManifest.set {}
            #expect(try await pair.a.wait(pair.backUp()).status.state == .succeeded)
            #expect(try await pair.condition() == nil)
            try await pair.a.eventually("only the complete one is left") {
                pair.a.backups.all.map(\.isComplete) == [true]
            }
        }
    }

    @Test("a cancelled backup is not complete, and is no failure")
    func cancelled() async throws {
        try await Pair.with { pair in
            try await pair.addStore()
            let release = pair.holdUploads()
            defer { release.finish() }
            let operation = try await pair.backUp()
            try await pair.awaitUpload()
            try await pair.a.repositories.operations.requestCancel(operation.metadata.id)
            #expect(try await pair.a.wait(operation).status.state == .cancelled)
            #expect(try await pair.condition() == nil && pair.a.backups.all.map(\.isComplete) == [false])
            try await pair.expectNoCopies()
        }
    }

    @Test("when its VM moves, an upload is finished by the old node, and a waiting backup by the new one")
    func moved() async throws {
        try await Pair.with { pair in
            try await pair.addStore()
            let release = pair.holdUploads()
            let uploading = try await pair.backUp()
            try await pair.awaitUpload()
            let waiting = try await pair.backUp()
            #expect(try await pair.a.wait(pair.migrate(to: pair.b)).status.state == .succeeded)
            release.finish()
            let ended = try await [pair.a.wait(uploading), pair.a.wait(waiting)]
            #expect(ended.map(\.status.state) == [.succeeded, .succeeded], "\(ended.map(\.status))")
            #expect(ended.map(\.spec.node) == [pair.a.node, pair.b.node])
            #expect(pair.a.backups.all.map(\.isComplete) == [true, true])
        }
    }

    @Test("the schedule of an earlier release says at once that it lacks a directory, and backs up the rest")
    func earlierSchedule() async throws {
        try await Pair.with { pair in
            try await pair.addStore()
            let machines = pair.a.repositories.machines
            _ = try await machines.updateSpec(pair.id) {
                $0.backups = try BackupSchedule(store: "s", every: .seconds(3600), keep: 2, since: Rig.now())
            }
            try await pair.a.eventually("it is backed up") { try await pair.condition()?.state == .yes }
            _ = try await machines.updateSpec(pair.id) {
                $0.shares = [SharedFolder(hostPath: "/srv/db", path: "/data")]
            }
            try await pair.a.eventually("it is incomplete") { try await pair.condition()?.reason == "Incomplete" }
            let error = try await pair.a.wait(pair.backUp(scheduled: true)).status.error
            #expect(error?.message.contains("directory /srv/db (an earlier release") == true)
            #expect(error?.remedy?.hasPrefix("set the schedule again with --every") == true)
            #expect(pair.a.backups.all.filter(\.isComplete).map(\.backup.lacks.count) == [0, 1])
        }
    }

    @Test("a schedule backs up at once, keeps its count and manual backups, and reports an overdue backup")
    func schedule() async throws {
        try await Pair.with { pair in
            try await pair.addStore()
            let machines = pair.a.repositories.machines
            let manual = try await pair.a.wait(pair.backUp()).spec.targetID
            _ = try await machines.updateSpec(pair.id) {
                $0.backups = try BackupSchedule(store: "s", every: .seconds(3600), keep: 2, since: Rig.now())
            }
            try await pair.a.eventually("it is backed up") { try await pair.condition()?.state == .yes }
            var kept = [manual]
            for _ in 0..<2 { kept.append(try await pair.a.wait(pair.backUp(scheduled: true)).spec.targetID) }
            try await pair.a.eventually("the first has expired") { [kept] in
                pair.a.backups.all.map(\.backup.id.description) == kept
            }

            let release = pair.holdUploads()
            let past = Rig.now().advanced(by: .seconds(-8000))
            try await machines.updateStatus(pair.id) { $0.backup?.scheduledAt = past }
            _ = try await machines.updateSpec(pair.id) { $0.backups?.since = past }
            try await pair.a.eventually("it is overdue") { try await pair.condition()?.reason == "Overdue" }
            release.finish()
            try await pair.a.eventually("it has caught up") { try await pair.condition()?.state == .yes }
        }
    }
}
