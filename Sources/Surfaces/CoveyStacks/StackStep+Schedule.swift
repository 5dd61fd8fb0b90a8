package import CoveyModel

extension StackStep {
    /// Its resource with the whole backup schedule; nil if the step does not change that.
    package var newSchedule: StackResource? {
        differs(in: StackField.ofStacks) || action == .create ? resource.keepingSchedule(of: there) : nil
    }

    /// Its differences, apart from those of the backup schedule.
    package var otherDifferences: [Difference] {
        differences.filter { difference in !StackField.ofStacks.contains { $0.name == difference.field } }
    }

    /// Whether it schedules drills, or changes them.
    package var setsDrills: Bool {
        guard differs(in: StackField.drillSchedule), let every = newSchedule?.fields["backupVerifyEvery"] else {
            return false
        }
        return every != .text("none")
    }

    /// Errors: ``ErrorCode/invalid`` if its new schedule has to name a directory because of where its store is.
    package func requireNames(for location: BackupLocation) throws(CoveyError) {
        guard case .directory(let path) = location else { return }
        try requireNames(of: shares, own: [path: "the backup store"])
    }

    /// Errors: ``ErrorCode/invalid`` if its schedule has to name one of these shares, and does not.
    func requireNames(of shares: [SharedFolder], own: [String: String] = [:]) throws(CoveyError) {
        let scope: BackupScope = resource.keepingSchedule(of: there).backupScope
        let paths: Set<String> = Set(shares.filter(scope.covers).map(\.plainHostPath)).subtracting(scope.include)
        let problems: [CoveyError] = paths.sorted().compactMap { (path: String) -> CoveyError? in
            guard let reason = BackupScope.sensitivity(of: path, own: own) else { return nil }
            return CoveyError(
                .invalid, "directory \(path) is only backed up if it is named, since \(reason)",
                remedy: "add it to backupInclude or backupExclude")
        }
        if let error = CoveyError(listing: problems) { throw error }
    }

    private func differs(in fields: [StackField]) -> Bool {
        differences.contains { difference in fields.contains { $0.name == difference.field } }
    }
}
