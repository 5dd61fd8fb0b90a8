import CoveyModel
import CoveyStorage
import CoveySystem
import Synchronization
import Testing

@testable import CoveyRestic

@Suite("The real restic, on a directory", .timeLimit(.minutes(10)))
struct ResticTests {
    private static let ids = IdentifierSource(time: { Timestamp(milliseconds: 1000) })

    private func access(_ location: String, password: String = "correct horse", mayReachHost: Bool = true) throws
        -> BackupAccess
    {
        let spec = BackupStoreSpec(location: try BackupLocation(parsing: location), mayReachHost: mayReachHost)
        var files = BackupCredentials.Files()
        files.password = password
        if case .s3 = spec.location { files.credentials = "AWS_ACCESS_KEY_ID=keyid\nAWS_SECRET_ACCESS_KEY=hunter2" }
        let metadata = Metadata<BackupStore>(
            id: Self.ids.next(), name: "s", tenant: "t", createdAt: Timestamp(milliseconds: 0))
        return BackupAccess(
            store: BackupStore(metadata: metadata, spec: spec, status: BackupStoreStatus()),
            credentials: try BackupCredentials(files, for: spec.location))
    }

    private func backup() throws -> (Backup, BackupManifest) {
        let metadata = Metadata<VirtualMachine>(
            id: Self.ids.next(), name: "db", tenant: "t", createdAt: Timestamp(milliseconds: 0))
        let manifest = BackupManifest(
            contents: BackupContents(image: "i", kernel: "k", rootDisk: ByteCount(1), volumes: []),
            architecture: .amd64,
            machine: VirtualMachine(metadata: metadata, spec: MachineSpec(image: "i"), status: MachineStatus()),
            configuration: ImageConfiguration(), kernelDigest: "d", networks: [])
        var backup = Backup(
            id: Self.ids.next(), store: "s", vm: "db", vmID: metadata.id, tenant: "t",
            takenAt: Timestamp(milliseconds: 5), size: ByteCount(3), scheduled: true)
        backup.holds = [BackupItem(.directory, "/srv/a, b: é", id: "node")]
        backup.lacks = [BackupItem(.directory, "/", reason: "it is the root, so it needs --include", remedy: "add it")]
        return (backup, manifest)
    }

    private func withDirectory(_ body: (String) async throws -> Void) async throws {
        let directory = "/tmp/covey-restic-\(UInt64.random(in: .min ... .max))"
        try makeFolder("\(directory)/scratch")
        defer { try? removeTree(directory) }
        try await body(directory)
        #expect(try listFolder("\(directory)/scratch").isEmpty)
    }

    @Test("a failed writer leaves no snapshot, and a wrong password and damaged data are named")
    func faults() async throws {
        try await withDirectory { directory in
            let restic = Restic(scratch: "\(directory)/scratch")
            let store = try access("\(directory)/store")
            #expect(try await restic.prepare(store).initialized)
            let wrong = await #expect(throws: CoveyError.self) {
                try await restic.prepare(access("\(directory)/store", password: "another"))
            }
            #expect(wrong?.code == .denied && wrong?.message == "the password of backup store s is wrong")

            let (backup, manifest) = try backup()
            let data = (0..<100_000).map { _ in UInt8.random(in: 0...255) }
            let failure = CoveyError(.conflict, "the disk is gone")
            await #expect(throws: failure) {
                try await restic.write(backup, to: store) { pipe in
                    try writeAll(pipe, data)
                    throw failure
                }
            }
            #expect(try listFolder("\(directory)/store/snapshots") + listFolder("\(directory)/store/locks") == [])

            try await restic.write(backup, to: store) { try writeAll($0, data) }
            try await restic.write(backup, to: store, manifest: manifest)
            let listed = try #require(try await restic.list(store).backups.first)
            #expect(listed.backup == backup && listed.isComplete)
            // No lock can be written, as in a read-only store.
            try removeTree("\(directory)/store/locks")
            try writeFileAtomically("\(directory)/store/locks", [])
            let count = Mutex(0)
            try await restic.read(listed, from: store) { pipe in
                while let part = try readSome(pipe), !part.isEmpty { count.withLock { $0 += part.count } }
            }
            #expect(count.withLock { $0 } == data.count)
            try removeFile("\(directory)/store/locks")

            let packs = try listFolder("\(directory)/store/data").flatMap { group in
                try listFolder("\(directory)/store/data/\(group)").map { "\(directory)/store/data/\(group)/\($0)" }
            }
            for pack in packs where try FileFacts(pack).size > data.count {
                var bytes = try readFile(pack)
                bytes[1000] ^= 1
                try writeFileAtomically(pack, bytes)
            }
            let damaged = await #expect(throws: CoveyError.self) {
                try await restic.read(listed, from: store) { while try readSome($0)?.isEmpty == false {} }
            }
            #expect(damaged?.code == .corrupt, "\(damaged as Any)")
        }
    }

    @Test("an archive that is begun early is stored only with its rest, and is listed as its manifest says")
    func early() async throws {
        try await withDirectory { directory in
            let restic = Restic(scratch: "\(directory)/scratch")
            let store = try access("\(directory)/store")
            _ = try await restic.prepare(store)
            let (backup, manifest) = try backup()
            var begun = backup
            begun.size = ByteCount(0)
            // It fills the pipe, so restic is reading when it has been written.
            let head = [UInt8](repeating: 1, count: 4 << 20)
            let (written, signal) = AsyncStream<Void>.makeStream()
            let failure = CoveyError(.conflict, "the disk is gone")
            await #expect(throws: failure) {
                try await restic.write(begun, to: store) {
                    try writeAll($0, head)
                    signal.finish()
                } rest: {
                    for await _ in written {}
                    throw failure
                }
            }
            #expect(try listFolder("\(directory)/store/snapshots") + listFolder("\(directory)/store/locks") == [])

            try await restic.write(begun, to: store) {
                try writeAll($0, head)
            } rest: {
                { try writeAll($0, [2]) }
            }
            try await restic.write(backup, to: store, manifest: manifest)
            let listed = try #require(try await restic.list(store).backups.first)
            let bytes = Mutex<[UInt8]>([])
            try await restic.read(listed, from: store) { pipe in
                while let part = try readSome(pipe), !part.isEmpty { bytes.withLock { $0 += part } }
            }
            #expect(listed.backup == backup && bytes.withLock { $0 } == head + [2])
        }
    }

    @Test("a read that meets a deletion is repeated, and a backup that has gone is not a damaged one")
    func duringRetention() async throws {
        try await withDirectory { directory in
            let restic = Restic(scratch: "\(directory)/scratch")
            let store = try access("\(directory)/store")
            _ = try await restic.prepare(store)
            let (backup, manifest) = try backup()
            try await restic.write(backup, to: store, manifest: manifest)
            let stored = try #require(try await restic.list(store).backups.first)
            // Only the repeat takes a lock, and so makes this directory again. The index is back then.
            try removeTree("\(directory)/store/locks")
            let aside = try #require(try moveAside("\(directory)/store/index"))
            try makeFolder("\(directory)/store/index")
            async let read = restic.manifest(BackupManifest.self, of: stored, in: store)
            for _ in 0..<60_000 where !fileExists("\(directory)/store/locks") {
                try await Task.sleep(for: .milliseconds(5))
            }
            for name in try listFolder(aside) {
                try writeFileAtomically("\(directory)/store/index/\(name)", try readFile("\(aside)/\(name)"))
            }
            #expect(try await read == manifest)

            try await restic.remove([stored], from: store)
            await #expect(throws: CoveyError.deletedMeanwhile(backup.id)) {
                try await restic.manifest(BackupManifest.self, of: stored, in: store)
            }
        }
    }

    @Test("a backup that cannot be deleted keeps its data, and one that cannot be read is reported")
    func warnings() async throws {
        try await withDirectory { directory in
            let restic = Restic(scratch: "\(directory)/scratch")
            let store = try access("\(directory)/store")
            _ = try await restic.prepare(store)
            let (backup, manifest) = try backup()
            try await restic.write(backup, to: store) { try writeAll($0, Array("data".utf8)) }
            try await restic.write(backup, to: store, manifest: manifest)
            let listing = try await restic.list(store)
            #expect(listing.gap == nil)
            let stored = try #require(listing.backups.first)

            let snapshots = "\(directory)/store/snapshots"
            #expect(try ProgramOutput(of: ["/usr/bin/chattr", "+i", snapshots]).text == "")
            let refusal = await #expect(throws: CoveyError.self) { try await restic.remove([stored], from: store) }
            #expect(try ProgramOutput(of: ["/usr/bin/chattr", "-i", snapshots]).text == "")
            #expect(refusal?.causes.first?.contains("operation not permitted") == true, "\(refusal as Any)")
            try await restic.read(stored, from: store) { pipe in
                let bytes = try readSome(pipe)
                #expect(bytes == Array("data".utf8))
            }

            try writeFileAtomically("\(snapshots)/\(try #require(stored.manifest))", Array(repeating: 1, count: 100))
            let damaged = try await restic.list(store)
            #expect(damaged.backups.map(\.isComplete) == [false] && damaged.gap?.code == .corrupt, "\(damaged)")
        }
    }

    @Test("the failures that restic 0.14 to 0.18 report with exit code 0 are told from its other messages")
    func warningLines() {
        func warnings(_ text: String) -> ResticWarnings { ResticWarnings(errors: Array(text.utf8)) }
        for line in [
            "could not load snapshot 1a: invalid data returned", "could not load snapshots: denied",
            #"Ignoring "1a": failed to load snapshot 1a: invalid data returned"#,
        ] {
            #expect(warnings("subprocess ssh: Welcome\n\(line)\n").unreadSnapshot?.kind == .unlisted)
        }
        #expect(warnings("unable to remove snapshot/1a from the repository\n").undeletedFile?.kind == .notDeleted)
        let harmless = warnings(
            "warning: running prune without a cache\nList(lock) operation successful after 1 retries")
        #expect(harmless.unreadSnapshot == nil && harmless.undeletedFile == nil)
    }

    @Test(
        "a store without host-backup:use reaches neither the host nor a private address",
        arguments: [
            "/tmp/covey-never", "s3:http://127.0.0.1:1/b", "s3:https://localhost:1/b", "s3:2130706433:1/b",
            "s3:[::1]:1/b",
        ])
    func reach(location: String) async throws {
        try await withDirectory { directory in
            let error = await #expect(throws: CoveyError.self) {
                try await Restic(scratch: "\(directory)/scratch").prepare(access(location, mayReachHost: false))
            }
            #expect(error?.code == .denied && error?.message.contains("host-backup:use") == true, "\(error as Any)")
        }
    }

    @Test("a store that cannot be opened fails with restic's reason, and does not wait for its retries")
    func unopenable() async throws {
        try await withDirectory { directory in
            let error = await #expect(throws: CoveyError.self) {
                try await Restic(scratch: "\(directory)/scratch").prepare(access("s3:http://127.0.0.1:1/b"))
            }
            #expect(error?.code == .failure, "\(error as Any)")
            #expect(error?.causes.first?.contains("Bucket name cannot be shorter") == true, "\(error as Any)")
        }
    }

    @Test("restic is stopped when it repeats a request that cannot succeed, and keeps repeating the others")
    func retries() throws {
        func failure(_ request: String, _ reason: String, times: Int = 3, seconds: Int = 5) -> ResticFailure? {
            let text = String(repeating: "\(request) returned error, retrying after 1.2s: \(reason)\n", count: times)
            return ResticRetries(errors: Array(text.utf8)).failure(after: .seconds(seconds))
        }
        let open = "Stat(<config/>)"
        #expect(failure(open, "Stat: The specified bucket does not exist")?.kind == .noRepository)
        #expect(failure(open, "Stat: The AWS Access Key Id you provided does not exist")?.kind == .refused)
        #expect(failure(open, "dial tcp 127.0.0.1:1: connect: connection refused")?.kind == .unreachable)
        #expect(failure(open, "Stat: 503 Service Unavailable", times: 2) == nil)
        let region = failure(open, "Stat: 400 Bad Request")?.error(for: try access("/tmp/covey-never"))
        #expect(region?.causes.first?.hasSuffix("Stat: 400 Bad Request") == true)

        let full = failure("Save(<data/1a>)", "write /s/data/1a: no space left on device", seconds: 900)
        #expect(full?.kind == .full && full?.isAboutLock == false)
        #expect(failure("Save(<data/1a>)", "connection reset by peer", times: 9) == nil)

        #expect(failure("Save(<lock/1a>)", "open /s/locks/1a: read-only file system")?.isAboutLock == true)
        #expect(failure("Save(<lock/1a>)", "no space left on device", seconds: 301) == nil)
        #expect(failure("Remove(<lock/1a>)", "Access Denied") == nil)

        func outage(_ attempts: [(seconds: Int, request: String)]) -> ResticFailure? {
            var repeated = RepeatedRequests(limit: .seconds(300))
            var text = ""
            return attempts.compactMap { seconds, request in
                text += "\(request) returned error, retrying after 1.\(seconds)s: connect: connection refused\n"
                return repeated.failure(in: ResticRetries(errors: Array(text.utf8)), after: .seconds(seconds))
            }.first
        }
        let minutes = Array(stride(from: 0, through: 360, by: 60))
        #expect(outage(minutes.map { ($0, "Save(<data/1a>)") })?.kind == .unreachable)
        #expect(outage(minutes.dropLast().map { ($0, "Save(<data/1a>)") }) == nil)
        #expect(outage(minutes.map { ($0, "Save(<data/\($0)>)") }) == nil)
        #expect(outage(minutes.map { ($0, "Save(<lock/1a>)") }) == nil)
        #expect(outage([(0, "List(data)"), (400, "List(data)"), (401, "List(data)")]) == nil)
    }

    @Test("secrets are in no argument and no error")
    func secrets() async throws {
        try await withDirectory { directory in
            let store = try access("s3:http://127.0.0.1:1/b")
            let plan = try ResticInvocation(store, in: "\(directory)/run").prepare(["snapshots"])
            let failure = ResticFailure(
                .exited(1), errors: Array("Fatal: Access Denied for keyid, hunter2, correct horse".utf8))
            let shown = plan.arguments.joined() + failure.error(for: store).description
            #expect(store.credentials.secrets.count == 3 && !store.credentials.secrets.contains { shown.contains($0) })
            #expect(failure.kind == .refused && shown.contains("Access Denied for ***"))
        }
    }

    @Test("a backup without one of its snapshots is incomplete, and other programs' snapshots are left out")
    func listing() throws {
        let (backup, _) = try backup()
        func snapshot(_ tags: [String]) -> String { #"{"id":"\#(String(repeating: "a", count: 64))","tags":\#(tags)}"# }
        let json = "[\(snapshot(SnapshotTags.tags(of: backup, .archive))),\(snapshot(["daily"])),{\"id\":\"b\"}]"
        let found = try SnapshotTags.backups(inListing: Array(json.utf8), of: "s")
        #expect(found.map(\.backup) == [backup] && found.map(\.isComplete) == [false])
    }
}
