import CoveyModel
import Testing

@Suite struct BackupModelTests {
    private static let ids = IdentifierSource(time: { Timestamp(milliseconds: 0) })
    private static let hour = Duration.seconds(3600)

    private func time(_ hours: Double) -> Timestamp { Timestamp(milliseconds: Int64(hours * 3_600_000)) }

    private func machine() throws -> VirtualMachine {
        var spec = MachineSpec(image: "postgres")
        spec.backups = try BackupSchedule(store: "s", every: Self.hour, keep: 2, since: time(10))
        var status = MachineStatus(phase: .running)
        status.runGeneration = 1
        status.startedAt = time(1)
        return VirtualMachine(
            metadata: Metadata(id: Self.ids.next(), name: "db", tenant: "default", createdAt: time(0)), spec: spec,
            status: status)
    }

    private func credentials(_ text: String, password: String = "pw") throws -> BackupCredentials {
        var files = BackupCredentials.Files()
        files.password = password
        files.credentials = text
        return try BackupCredentials(files, for: BackupLocation(parsing: "s3:s3.example/b"))
    }

    @Test(
        "a location is read as restic reads it",
        arguments: [
            ("/srv/my backups", "/srv/my backups"), ("local:/srv", "/srv"),
            ("s3:s3.example/b/", "s3:https://s3.example/b"), ("s3://s3.example/b/p", "s3:https://s3.example/b/p"),
            ("s3:http://[::1]:9000/b", "s3:http://[::1]:9000/b"), ("sftp:me@nas:/srv", "sftp://me@nas//srv"),
            ("sftp://me@nas:2222/home", "sftp://me@nas:2222/home"),
        ])
    func location(text: String, canonical: String) throws {
        let location = try BackupLocation(parsing: text)
        #expect(location.description == canonical && BackupLocation(canonical) == location)
    }

    @Test(
        "another backend, an option or a password in a location is refused, and not quoted",
        arguments: [
            "", "backups", "rclone:remote:x", "rest:https://h/", "s3:https://h", "s3:https://key:hunter2@h/b",
            "s3:https://h:0/b", "s3:https://h/b?x", "sftp:-oProxyCommand@h:/p", "sftp:me@-oProxyCommand:/p",
            "sftp://me:hunter2@h/p", "sftp:me@h x:/p", "sftp:h:/p", "/a\nb",
        ])
    func badLocation(text: String) {
        let error = #expect(throws: CoveyError.self) { try BackupLocation(parsing: text) }
        #expect(error?.code == .invalid && error?.description.contains("hunter2") == false)
    }

    @Test(
        "S3 keys are read from a shell's, Windows' or the AWS CLI's file",
        arguments: [
            "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a=b",
            "\u{FEFF}# keys\r\nexport AWS_ACCESS_KEY_ID=\"id\"\r\n\r\nexport AWS_SECRET_ACCESS_KEY='a=b' \r\n",
            "[default]\naws_access_key_id = id\naws_secret_access_key = a=b\n",
            "; mine\n[default]\naws_access_key_id = id\naws_secret_access_key = a=b\noutput = json\ns3 =\n  x = 1\n",
            "AWS_ACCESS_KEY_ID=id  # prod\nAWS_SECRET_ACCESS_KEY='a=b' # it's new\nAWS_SESSION_TOKEN= # none",
        ])
    func keys(text: String) throws {
        let read = try credentials(text, password: "\u{FEFF}pw\r\n")
        #expect(
            read.environment == ["AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "a=b"] && read.password == "pw")
        #expect(!"\(read)".contains("a=b"))
    }

    @Test(
        "missing keys, other variables and a second profile are refused without quoting the file",
        arguments: [
            "", "AWS_ACCESS_KEY_ID=hunter2", "hunter2",
            "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\nLD_PRELOAD=hunter2",
            "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\n[other]\nAWS_ACCESS_KEY_ID=hunter2",
            "[a]\nAWS_ACCESS_KEY_ID=a\n[b]\nAWS_SECRET_ACCESS_KEY=hunter2",
            "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=\"hunter2",
        ])
    func badKeys(text: String) {
        let error = #expect(throws: CoveyError.self) { try credentials(text) }
        #expect(error?.code == .invalid && error?.description.contains("hunter2") == false)
    }

    @Test("retention takes only the VM's own scheduled backups, and never the newest")
    func retention() throws {
        let machine = try machine()
        var schedule = try #require(machine.spec.backups)
        func backup(_ hours: Double, scheduled: Bool = true, of id: MachineID? = nil) -> Backup {
            Backup(
                id: Self.ids.next(), store: "s", vm: "db", vmID: id ?? machine.metadata.id, tenant: "default",
                takenAt: time(hours), size: ByteCount(1), scheduled: scheduled)
        }
        let own = [backup(1), backup(2), backup(3), backup(4)]
        let all = own + [backup(0, scheduled: false), backup(0, of: Self.ids.next())]
        func expired(after newest: Backup) -> [BackupID] {
            schedule.retention.expired(in: newest.series(among: all), after: newest)
        }
        #expect(expired(after: own[3]) == [own[0].id, own[1].id])
        // The clock was set back.
        #expect(expired(after: own[0]) == [own[1].id, own[2].id])
        schedule.retainsBefore = time(2)
        #expect(expired(after: own[3]) == [own[1].id])
    }

    @Test("a backup is due after one interval, retried after five minutes, and overdue after two intervals")
    func schedule() throws {
        var machine = try machine()
        #expect(machine.nextBackup(at: time(10)) == time(10) && machine.backupCondition(at: time(11.9)) == nil)
        #expect(machine.backupCondition(at: time(12))?.reason == "Overdue")
        machine.status.backup = BackupStatus()
        machine.status.backup?.scheduledAt = time(12)
        #expect(machine.nextBackup(at: time(12.5)) == time(13) && machine.nextBackup(at: time(5)) == time(5))
        #expect(machine.backupCondition(at: time(13.9))?.state == .yes && machine.isBackupOverdue(at: time(14)))
        machine.status.backup?.failedAt = time(13)
        machine.status.backup?.lastError = CoveyError(.unavailable, "no server")
        #expect(machine.nextBackup(at: time(13)) == time(13).advanced(by: .seconds(300)))
        #expect(machine.backupCondition(at: time(13))?.reason == "Failed")
    }

    @Test("a stopped VM is backed up once, and is not overdue when it starts again")
    func stopped() throws {
        var machine = try machine()
        machine.status.phase = .stopped
        machine.status.backup = BackupStatus()
        machine.status.backup?.scheduledAt = time(12)
        let generation = machine.metadata.generation
        machine.status.backup?.generation = generation
        #expect(machine.nextBackup(at: time(50)) == time(13))
        machine.status.backup?.afterRun = 1
        #expect(machine.nextBackup(at: time(50)) == nil && !machine.isBackupOverdue(at: time(50)))
        machine.status.phase = .running
        machine.status.runGeneration = 2
        machine.status.startedAt = time(50)
        #expect(machine.nextBackup(at: time(50)) == time(13) && machine.backupDeadline == time(52))
    }

    @Test("a restored VM has nothing that deletes it, reaches the host, or takes the original's place")
    func restored() throws {
        var original = try machine()
        original.metadata.labels = ["com.docker.compose.project": "shop", "team": "a"]
        original.spec.environment = ["A": "1"]
        original.spec.expiresAt = time(11)
        original.spec.removeWhenStopped = true
        original.spec.runtime = RuntimeOptions()
        original.spec.runtime?.dockerSocket = "/run/docker.sock"
        original.spec.networks = [NetworkAttachment(network: "lan", address: IPv4Address(bits: 7))]
        original.spec.networks[0].aliases = ["postgres"]
        original.spec.placement = Placement()
        original.spec.placement?.node = "a"
        original.spec.placement?.onPartition = .stop
        let manifest = BackupManifest(
            contents: BackupContents(image: "postgres", kernel: "6.1", rootDisk: .gibibytes(3), volumes: []),
            architecture: .amd64,
            machine: original, configuration: ImageConfiguration(), kernelDigest: "", networks: [])

        let copy = RestoredMachine(manifest, name: "copy", isInCluster: false).request
        #expect(copy.ttl == nil && !copy.removeWhenStopped && copy.runtime?.dockerSocket == nil && copy.noStart)
        #expect(copy.labels == ["team": "a"] && copy.networks == [NetworkAttachment(network: "lan")])
        #expect(copy.placement == Placement() && copy.environment == ["A": "1"] && copy.disk == .gibibytes(3))

        var same = RestoredMachine(manifest, name: "db", isInCluster: true)
        #expect(same.request.labels == original.metadata.labels && same.request.networks?[0].aliases == ["postgres"])
        #expect(same.request.placement.onPartition == .stop && same.request.placement.node == nil)
        same.isolate(for: Self.hour)
        #expect(same.request.networks == [] && same.request.ttl == Self.hour && same.request.labels.isEmpty)
    }
}
