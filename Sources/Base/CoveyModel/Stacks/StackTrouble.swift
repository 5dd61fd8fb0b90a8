/// Something about a stack's data that needs a person.
package struct StackTrouble: Hashable, Sendable {
    /// Named as its alert.
    package enum Kind: String, CaseIterable, Sendable {
        case incomplete = "CoveyStackIncomplete"
        case backupFailed = "CoveyStackBackupFailed"
        case backupOverdue = "CoveyStackBackupOverdue"
        case drillFailed = "CoveyStackDrillFailed"
        case drillOverdue = "CoveyStackDrillOverdue"
    }

    package var kind: Kind
    package var message: String
}

extension StackRecord {
    /// How its backups have gone, with the directories that a schedule of an earlier release has left out.
    package func backupStatus(among members: StackMembers) -> BackupStatus {
        var known: BackupStatus = status.backup
        guard let scope = spec.backups?.scope, known.scheduledAt != nil, known.lacks.isEmpty else { return known }
        known.lacks = scope.unnamed(among: members.specs.flatMap(\.shares))
        return known
    }

    package func troubles(among members: StackMembers, at now: Timestamp) -> [StackTrouble] {
        let isSettled: Bool = spec.restore == nil && unfinished == nil
        let gone: [BackupItem] = isSettled ? members.missing(by: self, except: spec.backups?.scope) : []
        let names: String = gone.map { BackupItem($0.kind, $0.name) }.text
        let isOverdue: Bool = isBackupOverdue(at: now, members: members)
        let messages: [(kind: StackTrouble.Kind, text: String?)] = [
            (.incomplete, gone.isEmpty ? nil : "it lacks \(names)"),
            (.backupFailed, backupStatus(among: members).problem?.message),
            (.backupOverdue, isOverdue ? spec.backups?.overdueMessage : nil),
            (.drillFailed, status.drill?.lastError.map { "the last drill failed: \($0.message)" }),
            (
                .drillOverdue,
                members.isEmpty ? nil : overdueDrill(at: now).map { "no drill has passed within \($0.text)" }
            ),
        ]
        return messages.compactMap { kind, text in text.map { StackTrouble(kind: kind, message: $0) } }
    }
}

extension StackMembers {
    /// What a stack declares, needs or has lost with a node, and does not have.
    package func missing(by record: StackRecord?, except scope: BackupScope?) -> [BackupItem] {
        var wanted: [BackupItem] = services.flatMap(\.neededVolumes).map { BackupItem(.volume, $0) }
        // Whoever has removed all of its VMs has taken it down.
        if let declaration = record?.spec.declaration, !isEmpty {
            wanted += declaration.workloads.keys.map { name in
                BackupItem(declaration.applied?.resources["services/\(name)"] == nil ? .vm : .service, name)
            }
            wanted += declaration.volumes.map { BackupItem(.volume, $0) }
        }
        wanted += record?.status.lost ?? []
        return wanted.filter { !has($0) && scope?.exclude.contains($0.name) != true }
            .map { BackupItem($0.kind, $0.name, reason: "it is gone") }.distinct
    }

    package func has(_ item: BackupItem) -> Bool {
        guard item.kind != .volume else { return volumes.contains { $0.metadata.name == item.name } }
        return existing.contains(item.name) || machines.contains { $0.metadata.name == item.name }
            || services.contains { $0.metadata.name == item.name }
    }

    /// The VMs and volumes whose disks cannot be read now.
    package func unreachable(present: Set<NodeID>) -> [BackupItem] {
        func isSilent(_ node: NodeID?) -> Bool { node.map(present.contains) != true }
        let silent: String = "its node sends no heartbeats"
        func stranded(_ kind: BackupItem.Kind, _ name: String) -> BackupItem {
            BackupItem(kind, name, reason: silent, remedy: "bring its node back, or give it up with --exclude \(name)")
        }
        func unready(_ name: String) -> BackupItem {
            BackupItem(
                .volume, name, reason: "it is not ready",
                remedy: "wait until volume \(name) is ready, or give it up with --exclude \(name)")
        }
        let vms: [BackupItem] = machines.filter { $0.hasOwnDisk && isSilent($0.status.node) }
            .map { stranded(.vm, $0.metadata.name) }
        let disks: [BackupItem] = volumes.filter { $0.status.state != .ready || isSilent($0.status.node) }.map {
            $0.status.state == .ready ? stranded(.volume, $0.metadata.name) : unready($0.metadata.name)
        }
        return vms + disks
    }
}
