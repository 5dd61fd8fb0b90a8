package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_Task {
    /// The message of a task.
    package init(_ model: BatchTask) {
        self.init()
        metadata = Covey_V1_Metadata(model.metadata)
        (spec.program, spec.machine) = (Covey_V1_Program(model.spec.program), Covey_V1_MachineSpec(model.spec.machine))
        if let id = model.spec.snapshot { spec.snapshot = id.description }
        if let id = model.spec.pool { spec.pool = id.description }
        (spec.options, spec.after) = (Covey_V1_TaskOptions(model.spec.options), model.spec.after.map(\.description))
        if let id = model.spec.root { spec.root = id.description }
        if let index = model.spec.index { spec.index = Int64(index) }
        (spec.cancelled, spec.deleting) = (model.spec.cancelled, model.spec.deleting)
        status = Covey_V1_TaskStatus(model.status)
    }
}

extension BatchTask {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_Task) throws(CoveyError) {
        let wire = message.spec
        var spec = TaskSpec(
            program: Program(wire.program), machine: try MachineSpec(wire.machine),
            options: try TaskOptions(wire.options))
        if wire.hasSnapshot { spec.snapshot = try SnapshotID(wire: wire.snapshot, "spec.snapshot") }
        if wire.hasPool { spec.pool = try PoolID(wire: wire.pool, "spec.pool") }
        spec.after = try wire.after.converted { id throws(CoveyError) in try TaskID(wire: id, "spec.after") }
        if wire.hasRoot { spec.root = try TaskID(wire: wire.root, "spec.root") }
        if wire.hasIndex { spec.index = Int(wire.index) }
        (spec.cancelled, spec.deleting) = (wire.cancelled, wire.deleting)
        self.init(metadata: try Metadata(message.metadata), spec: spec, status: try TaskStatus(message.status))
    }
}

extension TaskSchedule.Overlap: WireEnumeration {
    package var wire: Covey_V1_TaskOverlap {
        switch self {
        case .skip: .skip
        case .allow: .allow
        case .replace: .replace
        }
    }
}

extension Covey_V1_TaskOptions {
    init(_ model: TaskOptions) {
        self.init()
        if let limit = model.timeoutMilliseconds { timeout = .init(milliseconds: limit) }
        (retries, retryDelay) = (Int64(model.retries), .init(milliseconds: model.retryDelayMilliseconds))
        (keep, collect) = (.init(milliseconds: model.keepMilliseconds), model.collect)
        if let count = model.count { self.count = Int64(count) }
        if let parallel = model.parallel { self.parallel = Int64(parallel) }
        if let own = model.schedule {
            schedule = .with { ($0.cron, $0.timeZone, $0.overlap) = (own.cron, own.timeZone, own.overlap.wire) }
        }
    }
}

extension TaskOptions {
    init(_ message: Covey_V1_TaskOptions) throws(CoveyError) {
        self.init()
        if message.hasTimeout { timeoutMilliseconds = try message.timeout.milliseconds("timeout") }
        if message.hasRetryDelay { retryDelayMilliseconds = try message.retryDelay.milliseconds("retry_delay") }
        if message.hasKeep { keepMilliseconds = try message.keep.milliseconds("keep") }
        (retries, collect) = (Int(message.retries), message.collect)
        if message.hasCount { count = Int(message.count) }
        if message.hasParallel { parallel = Int(message.parallel) }
        guard message.hasSchedule else { return }
        let wire = message.schedule
        schedule = TaskSchedule(
            cron: wire.cron, timeZone: wire.timeZone.isEmpty ? "UTC" : wire.timeZone,
            overlap: try TaskSchedule.Overlap.optional(wire.overlap, "schedule.overlap") ?? .skip)
    }
}

extension Covey_V1_SubmitTaskRequest {
    /// The message of a request.
    package init(_ model: TaskRequest, tenant: String, requestID: String) {
        self.init()
        (self.tenant, self.requestID) = (tenant, requestID)
        vm = Covey_V1_CreateVirtualMachineRequest(model.machine, tenant: "", requestID: "")
        if let snapshot = model.snapshot { self.snapshot = snapshot }
        if let pool = model.pool { self.pool = pool }
        (options, after) = (Covey_V1_TaskOptions(model.options), model.after)
    }
}

extension TaskRequest {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_SubmitTaskRequest) throws(CoveyError) {
        guard !message.vm.dryRun else { throw CoveyError(.invalid, "a task has no dry run", remedy: "omit vm.dry_run") }
        self.init(try MachineRequest(message.vm))
        if message.hasSnapshot { snapshot = message.snapshot }
        if message.hasPool { pool = message.pool }
        (options, after) = (try TaskOptions(message.options), message.after)
    }
}

extension Covey_V1_TaskAssignment {
    init(_ model: TaskAssignment) {
        self.init()
        (task, attempt, program) = (model.task.description, Int64(model.attempt), Covey_V1_Program(model.program))
        if let limit = model.timeoutMilliseconds { timeoutMilliseconds = limit }
        collect = model.collect
    }
}

extension TaskAssignment {
    init(_ message: Covey_V1_TaskAssignment) throws(CoveyError) {
        self.init(
            task: try TaskID(wire: message.task, "spec.task.task"), attempt: Int(message.attempt),
            program: Program(message.program))
        if message.hasTimeoutMilliseconds { timeoutMilliseconds = message.timeoutMilliseconds }
        collect = message.collect
    }
}
