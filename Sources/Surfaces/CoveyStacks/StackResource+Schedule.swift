package import CoveyModel

/// The backup schedule of a VM, a service or a whole stack.
extension StackResource {
    /// Each key with those that have no meaning without it.
    private static let dependents: [(key: String, others: [String])] = [
        ("backupEvery", StackField.ofStacks.dropFirst().map(\.name)),
        ("backupVerifyEvery", ["backupVerifyCommand", "backupVerifyIn"]),
        ("backupVerifyCommand", ["backupVerifyIn"]),
    ]

    /// Nil if it has no schedule.
    package var backupInterval: Duration? { interval("backupEvery") }

    var backupScope: BackupScope { BackupScope(include: items("backupInclude"), exclude: items("backupExclude")) }

    var drillCheck: DrillCheck? {
        let command: [String] = items("backupVerifyCommand")
        return command.isEmpty ? nil : DrillCheck(member: fields["backupVerifyIn"]?.shown ?? "", command: command)
    }

    /// It with those keys of an existing one's backup schedule that it leaves out.
    package func keepingSchedule(of existing: StackResource?) -> StackResource {
        let ended: [String] = endedKeys
        var merged: StackResource = self
        for key in StackField.ofStacks.map(\.name) where fields[key] == nil && !ended.contains(key) {
            merged.fields[key] = existing?.fields[key]
        }
        return merged
    }

    /// The request that gives a schedule these keys; nil if it has them, or if `backupEvery` is not among them.
    ///
    /// - Parameter keepsNames: Whether included and excluded names stay although these keys lack them.
    package func scheduleChange(from present: BackupSchedule?, keepsNames: Bool) -> BackupScheduleChange? {
        guard fields["backupEvery"] != nil else { return nil }
        guard let every = backupInterval else { return present == nil ? nil : BackupScheduleChange() }
        var change: BackupScheduleChange = BackupScheduleChange(
            store: fields["backupStore"]?.shown ?? present?.store ?? "", every: every, keep: count("backupKeep") ?? 0)
        let daily: Int? = count("backupKeepDaily")
        let weekly: Int? = count("backupKeepWeekly")
        if daily != (present?.keepDaily ?? 0) { change.keepDaily = daily }
        if weekly != (present?.keepWeekly ?? 0) { change.keepWeekly = weekly }

        // The daemon checks each name that it is sent, so those that it has are sent only to remove another.
        let old: BackupScope = present?.scope ?? BackupScope()
        change.scope = backupScope
        change.replacesScope = !keepsNames && change.scope.lacksName(of: old)
        if !change.replacesScope {
            change.scope.include.removeAll { old.include.contains($0) }
            change.scope.exclude.removeAll { old.exclude.contains($0) }
        }

        let drills: Duration? = interval("backupVerifyEvery")
        if fields["backupVerifyEvery"] != nil, drills != present?.drill?.every || drillCheck != present?.drill?.check {
            change.verifyEvery = drills ?? Duration.zero
            change.check = drillCheck
        }
        let unchanged: BackupScheduleChange? = present.map {
            BackupScheduleChange(store: $0.store, every: $0.every, keep: $0.keep)
        }
        return change == unchanged ? nil : change
    }

    /// Takes out of a merged schedule the values that the file's own contradict.
    mutating func settleSchedule(declared: StackResource, existing: StackResource) {
        for (key, opposite) in [("backupInclude", "backupExclude"), ("backupExclude", "backupInclude")] {
            let names: [String] = (fields[key] == nil ? existing : self).items(key)
            let kept: [String] = names.filter {
                declared.items(key).contains($0) || !declared.items(opposite).contains($0)
            }
            if kept != names { fields[key] = .list(kept) }
        }
        for key in endedKeys { fields[key] = declared.fields[key] }
    }

    /// Errors: ``ErrorCode/invalid`` if its keys do not make a whole schedule.
    func checkSchedule() throws(CoveyError) {
        let what: String = "\(kind.singular) \(name)"
        if isSet("backupEvery"), fields["backupKeep"] == nil {
            throw CoveyError(.invalid, "\(what) has backupEvery without backupKeep", remedy: "add backupKeep: 48")
        }
        for (needed, others) in Self.dependents where !isSet(needed) {
            guard let key = others.first(where: { isSet($0) }) else { continue }
            let example: String = StackKind.stack.field(needed)?.example ?? ""
            throw CoveyError(
                .invalid, "\(what) has \(key) without \(needed)", remedy: "set \(needed): \(example), or remove \(key)")
        }
    }

    /// The keys that depend on one which it turns off.
    private var endedKeys: [String] {
        Self.dependents.filter { fields[$0.key] != nil && !isSet($0.key) }.flatMap { $0.others }
    }

    private func isSet(_ key: String) -> Bool {
        guard let value = fields[key] else { return false }
        return value != kind.field(key)?.reset
    }

    private func interval(_ key: String) -> Duration? {
        guard case .text(let text)? = fields[key] else { return nil }
        return Duration(text: text)
    }

    private func count(_ key: String) -> Int? {
        guard case .number(let number)? = fields[key] else { return nil }
        return Int(number)
    }
}

extension BackupScope {
    /// Whether another has a name that this neither includes nor excludes.
    func lacksName(of other: BackupScope) -> Bool {
        !Set(include + exclude).isSuperset(of: other.include + other.exclude)
    }
}

extension Stack {
    /// The keys at the top level of its file; nil if neither it nor the last file has any.
    package func schedule(after last: AppliedValues) -> StackResource? {
        if let declared = resources.first(where: { $0.kind == .stack }) { return declared }
        let blank: StackResource = StackResource(.stack, name)
        return last.resources[blank.id] == nil ? nil : blank
    }
}
