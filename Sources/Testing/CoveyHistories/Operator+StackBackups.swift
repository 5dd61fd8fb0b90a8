internal import CoveyModel

/// The steps that back up and restore a stack, here and on a second cluster.
extension Operator {
    private static let conflict: Int32 = 4

    /// Checks the retention of all schedules, and the warnings of stacks.
    mutating func checkStore(_ backups: [Backup]) async throws {
        try stored.checkRetention(backups)
        let incomplete: [String] = stored.incompleteStacks(in: records)
        guard !incomplete.isEmpty, let stacks = try await list([StackSummary].self, "stack", "ls"),
            let silent = stacks.first(where: { incomplete.contains($0.name) && $0.warning == nil })
        else { return }
        throw Violation(.reportsIncomplete, "the last backup of stack \(silent.name) is incomplete, without a warning")
    }

    /// A backup that exits with 0 has all that the stack had before and after it.
    func backUp(stack: String, on host: String) async throws -> Reply? {
        let before: Records? = try await read()
        let reply: Reply? = try await run("backup create --stack \(stack)", on: host)
        guard reply?.code == 0, let before, let after = try await read(), let all = try await wholeBackups(of: stack)
        else {
            return reply
        }
        guard let backup = all.last(where: { !$0.scheduled }), backup.lacks.isEmpty else {
            throw Violation(
                .doesWhatItPrints, "the backup of stack \(stack) has succeeded, but is missing or incomplete")
        }
        let lasting: Set<String> = before.disks(ofStack: stack).intersection(after.disks(ofStack: stack))
        guard let name = lasting.subtracting(backup.heldDisks).min() else { return reply }
        throw Violation(.doesWhatItPrints, "the backup of stack \(stack) has succeeded without \(name)")
    }

    mutating func restore(stack: String, _ mode: Step.StackRestore, on host: String) async throws -> Reply? {
        guard let backup = try await ownBackup(of: stack, on: host), let all = try await wholeBackups(of: stack),
            let before = try await read()
        else { return .nothingToActOn }
        let names: StackNames = StackNames(of: stack, services: [], as: mode.copy ?? stack)
        let record: StackRecord? = before.stackRecords.first { $0.metadata.name == names.stack }
        guard record?.spec.fork?.expiresAt == nil else { return .nothingToActOn }
        let isByName: Bool = all.allSatisfy { $0.stack?.series == backup.stack?.series }
        let source: String = isByName ? "--stack \(stack)" : "\(backup.id)"
        let line: String = "backup restore \(source) \(mode.options.joined(separator: " "))"
        guard let reply = try await run(line, on: host) else { return nil }
        // A schedule may have made a newer backup, and a resumed restore keeps what has been written since.
        let isExact: Bool =
            record?.spec.restore == nil && (!isByName || reply.error.contains("gets the data of \(backup.takenAt)"))
        if reply.code == 0, isExact {
            try await checkRestore(of: backup, as: names, on: fleet, keeping: mode == .keepingExisting ? before : nil)
        }
        if mode.copy == nil {
            admit(isExact ? backup : nil, among: all, to: stack, replaces: mode == .replacing, before: before)
        }
        return reply
    }

    /// Restores a stack on a second cluster, which then writes, and makes and expires backups beside this one.
    mutating func restoreElsewhere(stack: String, on host: String) async throws -> Reply? {
        guard let sharing = fleet as? any StoreSharingFleet, let parent = try await ownBackup(of: stack, on: host),
            let before = try await listBackups()
        else { return .nothingToActOn }
        try stored.checkRetention(before)
        var series: BackupSeries?
        let reply: Reply? = try await sharing.withSecondCluster { (second: any Fleet) -> Reply? in
            let reply: Reply = try await self.restore(parent, of: stack, on: second)
            let records: Records? = try await second.records(from: second.hosts[0], withOperations: false)
            series = records?.stackRecords.first?.spec.series
            if let violation = try second.violation() { throw violation }
            return reply
        }
        guard let series else { return reply }
        stored.foreign.insert(series)
        guard let after = try await listBackups() else { return reply }
        let present: Set<BackupID> = Set(after.map(\.id))
        if let lost = before.first(where: { !$0.scheduled && !present.contains($0.id) }) {
            throw Violation(.keepsLastBackup, "backup \(lost.id) has gone while a second cluster used the store")
        }
        try stored.checkRetention(after)
        try await checkChoice(between: parent, and: series, of: stack, on: host)
        return reply
    }

    private mutating func restore(_ backup: Backup, of stack: String, on second: any Fleet) async throws -> Reply {
        let host: String = second.hosts[0]
        let add: [String] = [
            "backup", "store", "add", "store0", "\(fleet.directory)/\(store)", "--password-file",
            "\(fleet.directory)/password",
        ]
        let added: Reply = try await second.covey(add, on: host)
        guard added.code == 0 else { return added }
        let reply: Reply = try await second.covey(["backup", "restore", "\(backup.id)"], on: host)
        guard reply.code == 0, let records = try await second.records(from: host, withOperations: false) else {
            return reply
        }
        try await checkRestore(of: backup, as: StackNames(of: stack, services: [], as: stack), on: second, keeping: nil)
        for machine in records.machines {
            for serial in records.disks(of: machine).keys.sorted() {
                _ = try await second.write(StoreCheck.foreignMarker, to: serial, of: machine, on: host)
            }
        }
        if records.stackRecords.first?.spec.backups == nil {
            let schedule: [String] = ["--stack", stack, "--every", "2m", "--keep", "\(BackupCheck.keep)"]
            _ = try await second.covey(["backup", "schedule"] + schedule, on: host)
        }
        // The next backup of this cluster would hide what the first one of the second has deleted.
        try await second.pass(.seconds(6))
        if let backups = try await listBackups() { try stored.checkRetention(backups) }
        try await second.pass(.seconds(126))
        return reply
    }

    /// Once both clusters have continued one backup, a restore by name is refused, and names a backup of each.
    private func checkChoice(between parent: Backup, and series: BackupSeries, of stack: String, on host: String)
        async throws
    {
        _ = try await backUp(stack: stack, on: host)
        guard let all = try await wholeBackups(of: stack), let theirs = all.last(where: { $0.stack?.series == series }),
            let ours = all.last(where: { $0.stack?.series != series }), ours.stack?.series == parent.stack?.series,
            ours.takenAt > parent.takenAt,
            let reply = try await run("backup restore --stack \(stack) --as undecided --dry-run", on: host),
            reply.code == 0 || reply.code == Self.conflict,
            try await wholeBackups(of: stack)?.map(\.id) == all.map(\.id)
        else { return }
        if reply.code != 0, reply.error.contains("\(ours.id)"), reply.error.contains("\(theirs.id)") { return }
        throw Violation(
            .separatesSeries, "a restore of \(stack) does not offer \(ours.id) and \(theirs.id): \(reply.error)")
    }

    /// The backups of all stacks with a name, the oldest first; nil if no host can list them.
    private func wholeBackups(of stack: String) async throws -> [Backup]? {
        try await listBackups()?.filter { $0.isOfWholeStack && $0.stack?.name == stack }
    }

    /// This cluster's newest backup of a stack. It makes one if there is none.
    private func ownBackup(of stack: String, on host: String) async throws -> Backup? {
        let foreign: Set<BackupSeries> = stored.foreign
        func isOwn(_ backup: Backup) -> Bool { backup.stack.map { !foreign.contains($0.series) } ?? false }
        if let backup = try await wholeBackups(of: stack)?.last(where: isOwn) { return backup }
        _ = try await backUp(stack: stack, on: host)
        return try await wholeBackups(of: stack)?.last(where: isOwn)
    }

    /// Tells the ledger what a restore in place may have done. What it has replaced must still be in the trash.
    ///
    /// - Parameter backup: Nil if it is not known which one was restored.
    private mutating func admit(
        _ backup: Backup?, among all: [Backup], to stack: String, replaces: Bool, before: Records
    ) {
        let isComplete: Bool = backup?.lacks.isEmpty == true
        let held: [String] = backup?.heldDisks ?? []
        let possible: [String] =
            isComplete ? held : all.flatMap(\.declaredDisks) + before.disks(ofStack: stack).sorted()
        let existing: Set<String> = before.names
        for name in Set(possible).sorted() {
            var markers: Set<String>?
            if let backup, held.contains(name) { markers = stored.markers(of: name, in: backup, current: ledger) }
            ledger.admit(markers, on: name)
            guard replaces || !existing.contains(name) else { continue }
            ledger.expect(.deletes(name), in: before)
            stored.reused.insert(name)
        }
        for volume in before.volumes where possible.contains(volume.metadata.name) {
            giveUpCopies(of: volume.metadata.id)
        }
        if replaces { ledger.expect(.removesStack(stack), in: before) }
    }

    /// A restore that has succeeded has all that its backup declares, and its guests read that backup's data.
    ///
    /// - Parameter kept: The records from before a restore that leaves what exists.
    private func checkRestore(of backup: Backup, as names: StackNames, on target: any Fleet, keeping kept: Records?)
        async throws
    {
        guard let after = try await target.records(from: target.hosts[0], withOperations: false) else { return }
        let existing: Set<String> = kept?.names ?? []
        let present: Set<String> = after.names.union(existing)
        if let name = backup.declaredDisks.map(names.name).first(where: { !present.contains($0) }) {
            throw Violation(.restoresAll, "the restore of backup \(backup.id) has succeeded without \(name)")
        }
        for machine in after.machines where machine.status.phase == .running {
            guard let host = after.host(machine.status.node),
                let markers = try await target.markers(of: machine, on: host)
            else { continue }
            for (serial, disk) in after.disks(of: machine) where !existing.contains(disk) {
                guard let marker = markers[serial],
                    let original = backup.heldDisks.first(where: { names.name($0) == disk }),
                    let allowed = stored.markers(of: original, in: backup, current: ledger), !allowed.contains(marker)
                else { continue }
                throw Violation(
                    .restoresAll, "\(disk) has \"\(marker)\" from backup \(backup.id), instead of \(allowed.sorted())")
            }
        }
    }
}

extension Records {
    /// The names of the VMs of a stack, and of the volumes that it has created or mounts.
    fileprivate func disks(ofStack name: String) -> Set<String> {
        guard let stack = stacks.first(where: { $0.name == name }) else { return [] }
        return Set(stack.machines.map(\.metadata.name) + stack.volumes.map(\.metadata.name))
    }
}
