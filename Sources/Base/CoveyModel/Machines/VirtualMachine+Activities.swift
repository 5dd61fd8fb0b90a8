extension VirtualMachine {
    /// What its record shows to be under way.
    package var activities: [Activity] { Activity.allCases.filter(shows) }

    /// Whether it has a run, and nothing is about to end, save or move that, or to unplug a disk.
    package var isSteady: Bool { [.running, .paused].contains(status.phase) && activities.isEmpty }

    /// The other activities in its record that `activity` waits for.
    package func obstacles(to activity: Activity) -> [Activity] {
        activities.filter { $0 != activity && activity.outcome(during: $0) == .waits }
    }

    /// Whether its record shows nothing that `activity` waits for.
    package func allows(_ activity: Activity) -> Bool { obstacles(to: activity).isEmpty }

    /// Errors: ``ErrorCode/conflict`` that names what `activity` would have to wait for.
    ///
    /// - Parameter refusal: Precedes the reason, as "cannot move" does.
    package func require(_ activity: Activity, refusal: String? = nil) throws(CoveyError) {
        // A deletion is the last, and ends all others.
        guard let obstacle = obstacles(to: activity).last else { return }
        let name = metadata.name
        let message = "vm \(name) " + (refusal.map { "\($0): it " } ?? "") + obstacle.state
        let resource = ResourceReference("vm", name)
        if obstacle == .deletion { throw CoveyError(.conflict, message, resource: resource) }
        if obstacle == .restore, beginsAsCopy, !isRunningOrStarting {
            throw CoveyError(
                .conflict, message, remedy: "finish the restore: covey vm start \(name)", resource: resource)
        }
        throw CoveyError(
            .conflict, message, remedy: "try again when that has finished", resource: resource, retryable: true)
    }

    private func shows(_ activity: Activity) -> Bool {
        let hasRun = !status.phase.holdsNothing
        return switch activity {
        case .start: hasRun && status.phase.isBeginning
        case .stop:
            hasRun && (spec.wanted == .stopped || spec.hold != nil || spec.restartRequest > status.observedRestart)
        case .suspend: hasRun && (spec.endsSuspended || status.isKept)
        case .capture: pendingFork != nil
        case .resumption: status.forking != nil || status.suspended?.template != nil
        case .migration: pendingMigration != nil
        case .restore: beginsAsCopy || spec.source != nil && status.copiedFrom == nil
        case .hotplug: !spec.deleting && spec.volumes.contains(where: \.leaving)
        case .deletion: spec.deleting
        case .fileCopy, .recovery, .idleCopy, .liveCopy, .replicaRound, .finalRound: false
        }
    }
}
