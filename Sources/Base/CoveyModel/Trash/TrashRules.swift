// What goes to the trash follows from the record alone, so that every way to remove something has the same result.

/// The labels by which a VM is known to be a sandbox or a workspace.
package enum PurposeLabel {
    package static let e2bSandbox = "covey.e2b"
    package static let mcpSandbox = "covey.mcp"
    /// Begins the labels of a workspace.
    package static let workspacePrefix = "covey.workspace/"
}

extension VirtualMachine {
    /// Whether its root disk is never worth keeping.
    package var isScratch: Bool {
        !spec.role.allows(.trash) || metadata.labels[PurposeLabel.e2bSandbox] != nil
            || metadata.labels[PurposeLabel.mcpSandbox] != nil
    }

    /// Whether a deletion for this reason leaves its root disk in the trash.
    package func leavesTrash(because reason: DeletionReason) -> Bool {
        switch reason {
        case .expired, .replaced: !isScratch
        case .requested: !isScratch && metadata.labels.keys.contains { $0.hasPrefix(PurposeLabel.workspacePrefix) }
        case .purged, .finished, .failedCreation: false
        }
    }

    /// Whether it is being deleted, and leaves its root disk in the trash.
    package var leavesTrash: Bool { spec.deleting && leavesTrash(because: DeletionReason(stored: spec.deletionReason)) }

    /// Whether it is suspended over a disk that outlives its deletion, so that it has to run again for a clean stop.
    package func needsResume(toEnd reason: DeletionReason) -> Bool {
        guard status.suspended != nil || spec.isAsleep, spec.hold == nil, !spec.deleting, !spec.isProtected else {
            return false
        }
        return leavesTrash(because: reason) || spec.writableVolumes.contains { !$0.anonymous || !isScratch }
    }
}

extension MachineSpec {
    /// Requests the run of ``VirtualMachine/needsResume(toEnd:)``, unless something else is wanted of it by now.
    package mutating func resumeForStop() {
        if wanted == .stopped, hold == nil, !deleting { wantStart(cold: false) }
    }
}

extension Volume {
    /// Whether a removal for this reason leaves it in the trash, unless that is told to purge.
    package func leavesTrash(because reason: DeletionReason) -> Bool {
        let labels = metadata.labels
        let isWhole = !status.state.isAwaited || isFailingOver
        let standsForOther = labels[Self.tmpfsLabel] != nil || labels[Self.binderLabel] != nil
        guard isWhole, !standsForOther, !labels.keys.contains(where: { $0.hasPrefix("org.testcontainers") }) else {
            return false
        }
        return labels[Self.anonymousLabel] == nil || reason.isInferred
    }

    /// The name that its users know it by, also after a restored volume has taken that over.
    package var formerName: String { metadata.labels[RestoredLabel.replaced] ?? metadata.name }
}

extension Snapshot {
    /// Whether its removal leaves it in the trash, unless that is told to purge. A sandbox's checkpoint does not.
    package var leavesTrash: Bool { status.state == .ready && metadata.labels[Self.ownerLabel] == nil }
}
