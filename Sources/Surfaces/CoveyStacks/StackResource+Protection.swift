internal import CoveyModel

extension StackResource {
    /// It with the failover options and the backup schedule that it leaves out, and that an existing one has.
    package func keepingProtection(of existing: StackResource?) -> StackResource {
        var keys: [String] = []
        if fields["backupEvery"] != .text("none") { keys += StackField.backupSchedule.map(\.name) }
        if fields["onPartition"] != .text(PartitionPolicy.keep.rawValue),
            existing?.fields["onPartition"] == .text(PartitionPolicy.stop.rawValue)
        {
            keys +=
                fields["replicate"] == .text("none") ? ["onPartition"] : ["onPartition", "replicate", "maxReplicaAge"]
        }
        var merged = self
        for key in keys where fields[key] == nil { merged.fields[key] = existing?.fields[key] }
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
