internal import CoveyModel
internal import CoveyStorage
internal import FoundationEssentials

/// The tags of restic's snapshots, from which backups are listed without reading their data.
enum SnapshotTags {
    /// Which of a backup's two snapshots it is.
    enum Part: String {
        case archive, manifest

        /// The snapshot's one file.
        var file: String {
            switch self {
            case .archive: "disks.tar"
            case .manifest: "manifest.json"
            }
        }
    }

    private struct Snapshot: Decodable {
        var id: String
        var tags: [String]?
    }

    private static let prefix = "covey."
    /// Up to the year 9999, as the API's timestamps.
    private static let instants: Range<Int64> = 0..<253_402_300_800_000

    static func tags(of backup: Backup, _ part: Part) -> [String] {
        let series =
            backup.volumeIDs.map { "volume=\($0)" }
            + [backup.service.map { "service=\($0)" }, backup.position.map { "position=\($0)" }].compactMap(\.self)
        // Releases without stacks pass over a snapshot that names no VM.
        let machine = backup.isOfMachine ? ["vm=\(backup.vm)", "vm-id=\(backup.vmID)"] : []
        let stack = backup.stack.map {
            ["stack=\($0.name)", "stack-backup=\($0.backup)", "series=\($0.series)", "role=\($0.role.rawValue)"]
        }
        let own = [
            "backup=\(backup.id)", "part=\(part.rawValue)",
            "tenant=\(backup.tenant)", "taken=\(backup.takenAt.milliseconds)", "size=\(backup.size.bytes)",
            "scheduled=\(backup.scheduled)",
        ]
        let items: [String] =
            backup.holds.map { "holds=\(text(of: $0))" } + backup.lacks.map { "lacks=\(text(of: $0))" }
        let lineage: [String]? = backup.stack?.lineage.map { lineage in
            ["parent=\(lineage.parent)"] + lineage.ancestors.map { "after=\($0.series)@\($0.until.milliseconds)" }
        }
        let all: [[String]] = [own, machine, series, stack ?? [], items, lineage ?? []]
        return all.joined().map { prefix + $0 }
    }

    /// Its fields, with colons between them. restic splits a tag at its commas, so a field is in Base64.
    private static func text(of item: BackupItem) -> String {
        var fields: [String] = [item.name, item.id ?? "", String(item.reason?.prefix(300) ?? "")]
        // A command that is cut short would mislead.
        if let remedy = item.remedy, remedy.utf8.count <= 600 { fields.append(remedy) }
        return ([item.kind.rawValue] + fields.map { Data($0.utf8).base64EncodedString() }).joined(separator: ":")
    }

    private static func item(_ text: String) -> BackupItem {
        let parts: [Substring] = text.split(separator: ":", omittingEmptySubsequences: false)
        func field(_ index: Int) -> String? {
            let bytes: Data? = parts.dropFirst(index).first.flatMap { Data(base64Encoded: String($0)) }
            return bytes.flatMap { $0.isEmpty ? nil : String(decoding: $0, as: UTF8.self) }
        }
        let kind: BackupItem.Kind = parts.first.flatMap { BackupItem.Kind(rawValue: String($0)) } ?? .vm
        return BackupItem(kind, field(1) ?? "", id: field(2), reason: field(3), remedy: field(4))
    }

    private static func ancestor(_ text: String) -> BackupLineage.Ancestor? {
        guard let series = BackupSeries(String(text.prefix(36))), let until = Int64(text.dropFirst(37)),
            instants.contains(until)
        else { return nil }
        return BackupLineage.Ancestor(series: series, until: Timestamp(milliseconds: until))
    }

    /// Reads the output of `restic snapshots --json`. Snapshots of other programs are left out.
    static func backups(inListing output: [UInt8], of store: String) throws -> [StoredBackup] {
        let snapshots: [Snapshot]
        do { snapshots = try JSONDecoder().decode([Snapshot]?.self, from: Data(output)) ?? [] } catch {
            throw CoveyError(.corrupt, "restic's list of backup store \(store) cannot be read", cause: error)
        }
        var found: [BackupID: StoredBackup] = [:]
        for snapshot in snapshots where snapshot.id.count == 64 && snapshot.id.allSatisfy(\.isHexDigit) {
            guard let (backup, part) = read(snapshot.tags ?? [], store: store) else { continue }
            switch part {
            case .archive: found[backup.id, default: StoredBackup(backup)].archive = snapshot.id
            case .manifest:
                found[backup.id, default: StoredBackup(backup)].manifest = snapshot.id
                // The archive may have been begun before its size and its instant were known.
                found[backup.id]?.backup = backup
            }
        }
        return found.values.sorted { ($0.backup.takenAt, $0.backup.id) < ($1.backup.takenAt, $1.backup.id) }
    }

    private static func read(_ tags: [String], store: String) -> (Backup, Part)? {
        func values(_ name: String) -> [String] {
            let start = "\(prefix)\(name)="
            return tags.filter { $0.hasPrefix(start) }.map { String($0.dropFirst(start.count)) }
        }
        func value(_ name: String) -> String? { values(name).first }
        guard let id = value("backup").flatMap({ BackupID($0) }), let part = value("part").flatMap(Part.init),
            let tenant = value("tenant"),
            let taken = value("taken").flatMap({ Int64($0) }), instants.contains(taken),
            let size = value("size").flatMap({ Int64($0) }), size >= 0
        else { return nil }
        let vmID = value("vm-id").flatMap { MachineID($0) }
        var backup = Backup(
            id: id, store: store, vm: value("vm") ?? "", vmID: vmID ?? MachineID(high: 0, low: 0), tenant: tenant,
            takenAt: Timestamp(milliseconds: taken),
            size: ByteCount(size), scheduled: value("scheduled") == "true")
        backup.volumeIDs = values("volume").compactMap { VolumeID($0) }.sorted()
        backup.holds = values("holds").map(item).distinct
        backup.lacks = values("lacks").map(item).distinct
        backup.service = value("service")
        backup.position = value("position")
        if let name = value("stack"), let whole = value("stack-backup").flatMap({ BackupID($0) }),
            let series = value("series").flatMap({ BackupSeries($0) }),
            let role = value("role").flatMap(StackBackupPart.Role.init)
        {
            backup.stack = StackBackupPart(name: name, backup: whole, series: series, role: role)
            backup.stack?.lineage = value("parent").flatMap { BackupID($0) }.map {
                BackupLineage(parent: $0, ancestors: values("after").compactMap(ancestor))
            }
        }
        return backup.isOfMachine && (vmID == nil || backup.vm.isEmpty) ? nil : (backup, part)
    }
}
