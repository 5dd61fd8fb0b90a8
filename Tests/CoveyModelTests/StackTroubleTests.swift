import CoveyModel
import Testing

@Suite struct StackTroubleTests {
    private let now = Timestamp(milliseconds: 1_000_000)

    private func metadata<Subject>(_ name: String) -> Metadata<Subject> {
        Metadata(
            id: Identifier(time: now, random: (0, 1)), name: name, tenant: "t", labels: ["covey.stack": "shop"],
            createdAt: now)
    }

    @Test("a stack's schedule of an earlier release says before its next backup that it lacks a directory")
    func earlierSchedule() throws {
        var spec = MachineSpec(image: "i")
        spec.shares = [SharedFolder(hostPath: "/srv/db", path: "/data")]
        let machine = VirtualMachine(metadata: metadata("db"), spec: spec, status: MachineStatus())
        var record = StackRecord(
            metadata: metadata("shop"), spec: StackSpec(series: Identifier(time: now, random: (0, 2))),
            status: StackStatus())
        record.spec.backups = try BackupSchedule(store: "s", every: .seconds(3600), keep: 2, since: now)
        record.status.backup.scheduledAt = now
        let all = StackMembers.all(machines: [machine], services: [], volumes: [], networks: [], records: [record])
        let members = try #require(all.first)
        #expect(record.troubles(among: members, at: now).map(\.kind) == [.backupFailed])
        let summary = StackSummary(members, record, tenant: "t", at: now)
        #expect(summary.warning?.contains("directory /srv/db (an earlier release") == true)
        record.spec.backups?.directories = BackupScope(exclude: ["/srv/db"])
        #expect(record.troubles(among: members, at: now).isEmpty)
    }
}
