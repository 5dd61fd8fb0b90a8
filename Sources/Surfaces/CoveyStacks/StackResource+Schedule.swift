internal import CoveyModel

extension StackResource {
    /// It with those keys of an existing one's backup schedule that it leaves out.
    package func keepingSchedule(of existing: StackResource?) -> StackResource {
        guard fields["backupEvery"] != .text("none") else { return self }
        var merged = self
        for key in StackField.backupSchedule.map(\.name) where fields[key] == nil {
            merged.fields[key] = existing?.fields[key]
        }
        return merged
    }

    /// Errors: ``ErrorCode/invalid`` if its keys do not make a whole schedule.
    func checkSchedule() throws(CoveyError) {
        let hasInterval = fields["backupEvery"] ?? .text("none") != .text("none")
        let what = "\(kind.singular) \(name)"
        if hasInterval, fields["backupKeep"] == nil {
            throw CoveyError(.invalid, "\(what) has backupEvery without backupKeep", remedy: "add backupKeep: 48")
        }
        guard !hasInterval, let key = ["backupKeep", "backupStore"].first(where: { fields[$0] != nil }) else { return }
        throw CoveyError(
            .invalid, "\(what) has \(key) without an interval", remedy: "set backupEvery: 1h, or remove \(key)")
    }
}
