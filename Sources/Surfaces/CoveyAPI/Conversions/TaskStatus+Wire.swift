package import CoveyModel
internal import SwiftProtobuf

extension TaskPhase: WireEnumeration {
    package var wire: Covey_V1_TaskPhase {
        switch self {
        case .waiting: .waiting
        case .queued: .queued
        case .running: .running
        case .scheduled: .scheduled
        case .succeeded: .succeeded
        case .failed: .failed
        case .cancelled: .cancelled
        }
    }
}

extension AttemptResult.Outcome: WireEnumeration {
    package var wire: Covey_V1_AttemptOutcome {
        switch self {
        case .succeeded: .succeeded
        case .failed: .failed
        case .timedOut: .timedOut
        case .cancelled: .cancelled
        case .preempted: .preempted
        case .startFailed: .startFailed
        case .lost: .lost
        }
    }
}

extension Covey_V1_TaskStatus {
    init(_ model: TaskStatus) {
        self.init()
        (phase, attempts) = (model.phase.wire, model.attempts.map { Covey_V1_TaskAttempt($0) })
        if let reason = model.reason { self.reason = reason }
        if let message = model.message { self.message = message }
        (failures, infrastructureFailures) = (Int64(model.failures), Int64(model.infrastructureFailures))
        awaited = model.awaited.map(\.description)
        if let own = model.children {
            (children.created, children.succeeded) = (Int64(own.created), Int64(own.succeeded))
            (children.failed, children.skipped) = (Int64(own.failed), Int64(own.skipped))
        }
        if let instant = model.nextRun { nextRun = .init(instant) }
        if let instant = model.wakeAt { wakeAt = .init(instant) }
        if let instant = model.endedAt { endedAt = .init(instant) }
    }
}

extension TaskStatus {
    init(_ wire: Covey_V1_TaskStatus) throws(CoveyError) {
        self.init()
        phase = try TaskPhase(wire: wire.phase, "status.phase")
        if wire.hasReason { reason = wire.reason }
        if wire.hasMessage { message = wire.message }
        attempts = try wire.attempts.converted { attempt throws(CoveyError) in try TaskAttempt(attempt) }
        (failures, infrastructureFailures) = (Int(wire.failures), Int(wire.infrastructureFailures))
        awaited = try wire.awaited.converted { id throws(CoveyError) in try TaskID(wire: id, "status.awaited") }
        if wire.hasChildren {
            var own = Children()
            (own.created, own.succeeded) = (Int(wire.children.created), Int(wire.children.succeeded))
            (own.failed, own.skipped) = (Int(wire.children.failed), Int(wire.children.skipped))
            children = own
        }
        if wire.hasNextRun { nextRun = try Timestamp(wire.nextRun) }
        if wire.hasWakeAt { wakeAt = try Timestamp(wire.wakeAt) }
        if wire.hasEndedAt { endedAt = try Timestamp(wire.endedAt) }
    }
}

extension Covey_V1_TaskAttempt {
    fileprivate init(_ model: TaskAttempt) {
        self.init()
        (number, machine, createdAt) = (Int64(model.number), model.machine.description, .init(model.createdAt))
        if let id = model.node { node = id.description }
        if let name = model.nodeName { nodeName = name }
        if let instant = model.startedAt { startedAt = .init(instant) }
        if let instant = model.endedAt { endedAt = .init(instant) }
        guard let own = model.result else { return }
        result.outcome = own.outcome.wire
        if let code = own.exitCode { result.exitCode = code }
        if let message = own.message { result.message = message }
        result.files = own.files.map { file in
            .with {
                $0.path = file.path
                if let size = file.size { $0.sizeBytes = size.bytes }
                if let error = file.error { $0.error = error }
            }
        }
    }
}

extension TaskAttempt {
    fileprivate init(_ message: Covey_V1_TaskAttempt) throws(CoveyError) {
        self.init(
            number: Int(message.number), machine: try MachineID(wire: message.machine, "attempt.machine"),
            createdAt: try Timestamp(message.createdAt))
        if message.hasNode { node = try NodeID(wire: message.node, "attempt.node") }
        if message.hasNodeName { nodeName = message.nodeName }
        if message.hasStartedAt { startedAt = try Timestamp(message.startedAt) }
        if message.hasEndedAt { endedAt = try Timestamp(message.endedAt) }
        guard message.hasResult else { return }
        let wire = message.result
        result = AttemptResult(
            try AttemptResult.Outcome(wire: wire.outcome, "attempt.result.outcome"),
            exitCode: wire.hasExitCode ? wire.exitCode : nil, message: wire.hasMessage ? wire.message : nil)
        result?.files = wire.files.map {
            CollectedPath(
                path: $0.path, size: $0.hasSizeBytes ? ByteCount($0.sizeBytes) : nil,
                error: $0.hasError ? $0.error : nil)
        }
    }
}
