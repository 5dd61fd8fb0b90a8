internal import CoveyModel

/// Follows what is in the backup store, and what the disks held when each backup was taken.
struct StoreCheck {
    /// What a second cluster writes to its disks.
    static let foreignMarker: String = "\(HostFiles.markerPrefix)-of-second-cluster"

    /// The series of second clusters.
    var foreign: Set<BackupSeries> = []
    /// The names of the VMs and volumes that a restore in place may have created again.
    var reused: Set<String> = []
    private var listed: [Backup] = []
    private var ledgers: [(at: Timestamp, ledger: DataLedger)] = []
    private var scheduled: Set<BackupSeries> = []
    private var isRestored: Bool = false

    /// A command may delete backups, or point the store to another directory.
    mutating func forgetListing() { listed = [] }

    /// The statuses of a restored cluster are older than its backups.
    mutating func noteRestore() {
        forgetListing()
        isRestored = true
    }

    mutating func observe(_ records: Records, _ ledger: DataLedger, at now: Timestamp) {
        ledgers.append((now, ledger))
        scheduled.formUnion(records.stackRecords.filter { $0.spec.backups != nil }.map(\.spec.series))
    }

    /// The markers that a disk may have in a backup, by the observations around its instant. Nil is any.
    func markers(of disk: String, in backup: Backup, current: DataLedger) -> Set<String>? {
        let begin: Timestamp = backup.takenAt.advanced(by: .seconds(-1))
        let end: Timestamp = backup.takenAt.advanced(by: .seconds(3))
        let all: [DataLedger] = ledgers.map(\.ledger) + [current]
        let first: Int = ledgers.lastIndex { $0.at < begin } ?? 0
        let last: Int = ledgers.firstIndex { $0.at > end } ?? ledgers.count
        var markers: Set<String> = []
        for ledger in all[first...last] {
            guard let allowed = ledger.allowed(disk) else { return nil }
            markers.formUnion(allowed)
        }
        return markers
    }

    /// A scheduled backup expires only when later ones of its series have all its volumes and members.
    mutating func checkRetention(_ backups: [Backup]) throws(Violation) {
        let present: Set<BackupID> = Set(backups.map(\.id))
        for gone in listed where gone.scheduled && !present.contains(gone.id) {
            let later: [Backup] = backups.filter {
                $0.scheduled && $0.takenAt >= gone.takenAt && $0.stack?.series == gone.stack?.series
            }
            guard let item = Set(gone.keys).subtracting(later.flatMap(\.keys)).min() else { continue }
            throw Violation(.keepsLastBackup, "backup \(gone.id) has expired, and was the last with \(item)")
        }
        listed = backups.filter { $0.stack == nil || $0.isOfWholeStack }
    }

    /// The stacks whose newest backup lacks something.
    func incompleteStacks(in records: Records) -> [String] {
        guard !isRestored else { return [] }
        return records.stackRecords.filter { (record: StackRecord) -> Bool in
            // Removing a schedule also ends its warnings.
            guard record.spec.backups != nil || !scheduled.contains(record.spec.series) else { return false }
            return listed.last { $0.stack?.series == record.spec.series }?.lacks.isEmpty == false
        }.map(\.metadata.name)
    }
}

extension Backup {
    /// The names of the VMs and volumes that a stack's backup has.
    var heldDisks: [String] { holds.filter { $0.kind == .vm || $0.kind == .volume }.map(\.name) }

    /// The same, with those that it lacks.
    var declaredDisks: [String] { heldDisks + lacks.filter { $0.kind == .vm || $0.kind == .volume }.map(\.name) }

    /// Its volumes by id, and a stack's VMs by name.
    fileprivate var keys: [String] {
        let members: [String] = isOfWholeStack ? holds.filter { $0.kind == .vm }.map(\.description) : []
        return members + volumeIDs.map { "volume \($0)" }
    }
}
