package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_BackupItem {
    init(_ model: BackupItem) {
        self.init()
        kind = model.kind.rawValue
        name = model.name
        if let text = model.id { id = text }
        if let text = model.reason { reason = text }
    }
}

extension BackupItem {
    init(_ message: Covey_V1_BackupItem) {
        self.init(
            Kind(rawValue: message.kind) ?? .vm, message.name, id: message.hasID ? message.id : nil,
            reason: message.hasReason ? message.reason : nil)
    }
}

extension Covey_V1_BackupScope {
    package init(_ model: BackupScope) {
        self.init()
        include = model.include
        exclude = model.exclude
        needsNames = model.needsNames
    }
}

extension BackupScope {
    package init(_ message: Covey_V1_BackupScope) {
        self.init(include: message.include, exclude: message.exclude)
        needsNames = message.needsNames
    }
}

extension Covey_V1_BackupLineage {
    init(_ model: BackupLineage) {
        self.init()
        parent = model.parent.description
        ancestors = model.ancestors.map { ancestor in
            .with {
                $0.series = ancestor.series.description
                $0.until = Google_Protobuf_Timestamp(ancestor.until)
            }
        }
    }
}

extension BackupLineage {
    init(_ message: Covey_V1_BackupLineage) throws(CoveyError) {
        self.init(
            parent: try BackupID(wire: message.parent, "lineage.parent"),
            ancestors: try message.ancestors.converted { ancestor throws(CoveyError) in
                Ancestor(
                    series: try BackupSeries(wire: ancestor.series, "lineage.series"),
                    until: try Timestamp(ancestor.until))
            })
    }
}

extension Covey_V1_DrillCheck {
    package init(_ model: DrillCheck) {
        self.init()
        member = model.member
        command = model.command
    }
}

extension DrillCheck {
    package init(_ message: Covey_V1_DrillCheck) { self.init(member: message.member, command: message.command) }
}

extension Covey_V1_DrillSchedule {
    init(_ model: DrillSchedule) {
        self.init()
        every = Google_Protobuf_Duration(milliseconds: model.everyMilliseconds)
        if let given = model.check { check = Covey_V1_DrillCheck(given) }
        since = Google_Protobuf_Timestamp(model.since)
    }
}

extension DrillSchedule {
    init(_ message: Covey_V1_DrillSchedule) throws(CoveyError) {
        try self.init(
            every: .milliseconds(try message.every.milliseconds("drill.every")),
            check: message.hasCheck ? DrillCheck(message.check) : nil, since: try Timestamp(message.since))
    }
}

extension Covey_V1_DrillStatus {
    init(_ model: DrillStatus) {
        self.init()
        if let instant = model.endedAt { endedAt = Google_Protobuf_Timestamp(instant) }
        if let error = model.lastError { lastError = Covey_V1_Error(error) }
        if let instant = model.passedAt { passedAt = Google_Protobuf_Timestamp(instant) }
        if let id = model.passed { passed = id.description }
    }
}

extension DrillStatus {
    init(_ message: Covey_V1_DrillStatus) throws(CoveyError) {
        self.init()
        if message.hasEndedAt { endedAt = try Timestamp(message.endedAt) }
        if message.hasLastError { lastError = try CoveyError(message.lastError) }
        if message.hasPassedAt { passedAt = try Timestamp(message.passedAt) }
        if message.hasPassed { passed = try BackupID(wire: message.passed, "drill.passed") }
    }
}

extension Covey_V1_ScheduleBackupsRequest {
    package init(_ change: BackupScheduleChange) {
        self.init()
        store = change.store
        if let time = change.every { every = Google_Protobuf_Duration(milliseconds: time.wholeMilliseconds) }
        keep = Int64(change.keep)
        if let count = change.keepDaily { keepDaily = Int64(count) }
        if let count = change.keepWeekly { keepWeekly = Int64(count) }
        if !change.scope.isEmpty { scope = Covey_V1_BackupScope(change.scope) }
        replaceScope = change.replacesScope
        if let time = change.verifyEvery {
            verifyEvery = Google_Protobuf_Duration(milliseconds: time.wholeMilliseconds)
        }
        if let given = change.check { check = Covey_V1_DrillCheck(given) }
    }
}

extension BackupScheduleChange {
    /// Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_ScheduleBackupsRequest) throws(CoveyError) {
        self.init(store: message.store, keep: try Int(wire: message.keep, "keep"))
        if message.hasEvery { every = .milliseconds(try message.every.milliseconds("every")) }
        if message.hasKeepDaily { keepDaily = try Int(wire: message.keepDaily, "keep_daily") }
        if message.hasKeepWeekly { keepWeekly = try Int(wire: message.keepWeekly, "keep_weekly") }
        scope = BackupScope(include: message.scope.include, exclude: message.scope.exclude)
        replacesScope = message.replaceScope
        if message.hasVerifyEvery { verifyEvery = .milliseconds(try message.verifyEvery.milliseconds("verify_every")) }
        if message.hasCheck { check = DrillCheck(message.check) }
    }
}

extension Covey_V1_RestoreOptions {
    package init(_ options: RestoreOptions) {
        self.init()
        keep = options.keeps.map(\.rawValue).sorted()
        if let policy = options.egress { egress = policy.description }
        directories = options.directories
        acceptDirectories = options.acceptsDirectories
        exclude = options.exclude
    }
}

extension RestoreOptions {
    /// Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_RestoreOptions) throws(CoveyError) {
        self.init()
        keeps = try Set(grants: message.keep)
        if message.hasEgress { egress = try EgressPolicy(wire: message.egress, "egress") }
        directories = message.directories
        acceptsDirectories = message.acceptDirectories
        exclude = message.exclude
    }
}

extension Covey_V1_DirectoryProposal {
    package init(_ model: DirectoryProposal) {
        self.init()
        path = model.path
        target = model.target
        written = model.isWritten
    }
}

extension DirectoryProposal {
    package init(_ message: Covey_V1_DirectoryProposal) {
        self.init(path: message.path, target: message.target, isWritten: message.written)
    }
}
